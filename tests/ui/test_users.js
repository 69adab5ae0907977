// test_users.js - the web UI with TLS, client certificates and users.
//
// CLUSTER and PAWL_CERTS are directories of scripts/cluster.bash; pawlctl is root.
'use strict';
const {execFileSync} = require('child_process');
const {countPrompts, freePort, withNginx} = require('./nginx.js');
const {addresses, check, ctl, equal, forMembers, goTo, killMember, runTests, shows, signIn, test, texts, untilTrue, withHeld} =
  require('./suite.js');

const certificates = process.env.PAWL_CERTS;

// As browsers do, the driver presents the certificate only to the address of the web UI.
const withCertificateOf = (name, members = 1) => ({
  ignoreHTTPSErrors: true,
  clientCertificates: addresses.slice(0, members).map(address => ({
    origin: `https://${address}`,
    certPath: `${certificates}/${name}.crt`,
    keyPath: `${certificates}/${name}.key`,
  })),
});

const cells = async page => (await texts(page.locator('tbody th, tbody td'))).map(text => text.trim());

async function testLogin(page) {
  await test('without a user, the web UI shows a login and nothing else', async () => {
    await page.goto(`https://${addresses[0]}/`);
    await page.waitForSelector('#sign-in:visible');
    equal(await page.locator('main:visible, .problem').count(), 0);
    equal(await page.evaluate(() => document.activeElement.name), 'name');
  });
  await test('a wrong password is rejected', async () => {
    await signIn(page, 'app', 'wrong');
    await page.waitForSelector('[role=alert]:has-text("The user name or the password is wrong.")');
  });
  await test('root sees all members', async () => {
    await signIn(page, 'root', 'root');
    await untilTrue('three members respond', async () =>
      await page.locator('.leader, .follower').count() === 3);
    await page.waitForSelector('#sign-in:visible, .problem', {state: 'detached'});
  });
  await test('root sees all keys', async () => {
    await goTo(page, '#/keys');
    await page.waitForSelector('.tree >> text="other"');
    await page.waitForSelector('.tree summary:has-text("/ 3 keys")');
  });
  await test('root sees the users with their roles and permissions', async () => {
    await goTo(page, '#/users');
    await page.waitForSelector('tbody tr:has-text("everything")');
    equal(await cells(page), ['app', 'app', 'read and write the prefix /app/', 'root you', 'root', 'everything']);
    equal(await page.locator('main .note').count(), 0);
  });
  await test('without --ui-write, not even root gets buttons that write', async () => {
    await goTo(page, '#/keys/other');
    await page.waitForSelector('.difference ins');
    equal(await texts(page.locator('main button')), ['Download']);
    await goTo(page, '#/locks');
    await page.waitForSelector('[data-lock]');
    equal(await page.locator('main button.danger').count(), 0);
    await goTo(page, '#/keys');
  });
  await test('the login is only in memory', async () => {
    equal(await page.evaluate(() => [localStorage.length, sessionStorage.length, document.cookie]), [0, 0, '']);
    await page.click('#sign-out');
    await page.waitForSelector('#sign-in:visible');
  });
}

async function testUser(page) {
  await test('a user sees only the keys that it may read', async () => {
    await signIn(page, 'app', 'app');
    await page.click('.tree summary:has-text("/ 2 keys")');
    await page.click('.tree summary:has-text("app/ 2 keys")');
    await page.click('.tree >> text="config"');
    await page.waitForSelector('.value:has-text("blue")');
    equal(await page.locator('.tree >> text="other"').count(), 0);
    await page.fill('#search', 'o');
    await page.waitForSelector('.browse :text("2 matches in 2 keys")');
    await page.fill('#search', '');
    await goTo(page, '#/keys/other');
    await page.waitForSelector('.detail .failure:has-text("permission denied")');
  });
  await test('a user sees the locks whose keys it may read', async () => {
    await goTo(page, '#/locks');
    await page.waitForSelector('[data-lock="/app/lock"] .holder:has-text("host1")');
    equal(await page.locator('[data-lock]').count(), 1);
  });
  await test('a user sees only itself, and why it sees no guards', async () => {
    await goTo(page, '#/users');
    await page.waitForSelector('.note:has-text("other users requires the root role")');
    equal(await cells(page), ['app you', 'app', 'read and write the prefix /app/']);
    await goTo(page, '#/guards');
    await page.waitForSelector('.empty:has-text("guards requires the root role")');
  });
}

async function testNewToken(page) {
  // A new password invalidates all tokens. The login waits until the old password is back.
  await test('an invalid token is renewed without a question', async () => {
    await withHeld(page, 'auth/authenticate', () => true, async () => {
      const login = page.waitForRequest('**/authenticate');
      ctl('user passwd app', 'other\nother\n');
      ctl('user passwd app', 'app\napp\n');
      await login;
    });
    await goTo(page, '#/keys/%2Fapp/config');
    await page.waitForSelector('.value:has-text("blue")');
    equal(await page.locator('#sign-in:visible').count(), 0);
  });
  await test('after a change of the password, the web UI asks again', async () => {
    ctl('user passwd app', 'new\nnew\n');
    await page.waitForSelector('#sign-in:visible:has-text("Your password has changed")');
    equal(await page.isVisible('#sign-in-cancel'), false);
    await signIn(page, 'app', 'new');
    await page.waitForSelector('#view:visible');
    await goTo(page, '#/keys/%2Fapp/config');
    await page.waitForSelector('.value:has-text("blue")');
    ctl('put /app/config green');
    await page.waitForSelector('.value:has-text("green")');
  });
}

async function testCertificate(page) {
  await test('a certificate that names a user needs no password', async () => {
    await page.goto(`https://${addresses[0]}/ui/#/keys/%2Fapp/config`);
    await page.waitForSelector('.value:has-text("green")');
    await page.waitForSelector('.tree summary:has-text("/ 2 keys")');
    equal(await page.locator('#sign-in:visible').count(), 0);
  });
  await test('the history has the time and the user of each change', async () => {
    const [text] = await texts(page.locator('.history summary'));
    check(text, /(just now|\d+ (s|min) ago) by root$/.test(text));
  });
  await test('all members have their stats, though the browser reaches one', async () => {
    await goTo(page, '#/cluster');
    await untilTrue('three members with stats', async () =>
      await page.locator('.members [data-label=Requests]:has-text("/s")').count() === 3);
    await page.waitForSelector('#summary:text-is("Healthy")');
  });
  await test('the user of a certificate can sign in as another one, or cancel that', async () => {
    await page.click('#sign-out');
    await page.click('#sign-in-cancel');
    await page.waitForSelector('#view:visible');
    await page.click('#sign-out');
    await signIn(page, 'root', 'root');
    await page.waitForSelector('#sign-out:text-is("Sign out root")');
    await goTo(page, '#/keys');
    await page.waitForSelector('.tree >> text="other"');
  });
  await test('after signing out, the user of the certificate is back', async () => {
    await page.click('#sign-out');
    await page.waitForSelector('.tree summary:has-text("/ 2 keys")');
    equal(await page.locator('#sign-in:visible, .tree a:text-is("other")').count(), 0);
    await page.waitForSelector('#sign-out:text-is("app · Switch user")');
  });
}

async function testRestart(page) {
  await test('the user of a certificate outlasts a restart of the member', async () => {
    await page.goto(`https://${addresses[0]}/ui/#/keys/%2Fapp/config`);
    await shows(page, 'green');
    await page.waitForSelector('#summary:text-is("Healthy")');
    forMembers('member_stop', ['n1']);
    await page.waitForSelector(`.problem:has-text("your certificate") a:text-is("https://${addresses[1]}")`)
      .finally(() => forMembers('member_restart', ['n1']));
    await page.waitForSelector('#summary:text-is("Healthy")');
    await page.waitForSelector('.detail .failure', {state: 'detached'});
    await shows(page, 'green');
  });
  await page.close();
}

async function testProxy(page) {
  const proxy = `127.0.0.1:${freePort()}`, prompts = await countPrompts(page);
  await test('behind nginx with a password and a client certificate, the page is that of the certificate’s user', () =>
    withNginx(proxy, `listen ${proxy} ssl;
      ssl_certificate ${certificates}/server.crt; ssl_certificate_key ${certificates}/server.key;
      proxy_ssl_certificate ${certificates}/app.crt; proxy_ssl_certificate_key ${certificates}/app.key;
      location / { proxy_pass https://${addresses[0]}; proxy_set_header Host $http_host; }`, async () => {
      await page.goto(`https://${proxy}/ui/#/keys/%2Fapp/config`);
      await shows(page, 'green');
      await page.waitForSelector('#sign-out:text-is("app · Switch user")');
      equal(prompts.count, 1);
    }));
  await page.close();
}

async function testLateUser(page) {
  await test('the user of a certificate appears when authentication is enabled', async () => {
    ctl('auth disable');
    await page.goto(`https://${addresses[0]}/ui/#/keys/%2Fapp/config`);
    await page.waitForSelector('.tree >> text="other"');
    await page.waitForResponse('**/member/list');
    const hadButton = await page.isVisible('#sign-out');
    ctl('auth enable');
    equal(hadButton, false);
    await page.waitForSelector('.tree summary:has-text("/ 2 keys")');
    await page.waitForSelector('#sign-out:text-is("app · Switch user")');
  });
  await test('deleting that user clears the page', async () => {
    ctl('user delete app');
    await page.waitForSelector('#sign-in:visible:has-text("does not name a user")');
    equal(`${page.url()} ${await page.content()}`.match(/green|config/g), null);
  });
  await page.close();
}

async function testFailure(page) {
  await test('with TLS too, a password goes only to the member of the page', async () => {
    await page.goto(`https://${addresses[0]}/`);
    await page.waitForSelector('#sign-in:visible');
    killMember('n1');
    await signIn(page, 'root', 'root');
    await page.waitForSelector(`#sign-in-error:has-text("cannot connect") a:text-is("https://${addresses[1]}")`);
  });
}

runTests(async openPage => {
  ctl('put other 0');
  ctl('put other 1');
  ctl('put /app/config blue');
  for (const lock of ['/app/lock', '/locks/other']) { // as an election has it
    const [, lease] = ctl('lease grant 600').match(/lease 0*(\S+)/);
    ctl(`put ${lock}/${lease} host1 --lease ${lease}`);
  }
  execFileSync(process.env.PAWLCTL, ['cert', 'client', 'visitor'], {cwd: certificates}); // no user
  const page = await openPage(withCertificateOf('visitor'));
  await testLogin(page);
  await testUser(page);
  await testNewToken(page);
  await testCertificate(await openPage(withCertificateOf('app')));
  await testRestart(await openPage(withCertificateOf('app')));
  await testProxy(await openPage({ignoreHTTPSErrors: true}));
  await testLateUser(await openPage(withCertificateOf('app')));
  await testFailure(await openPage(withCertificateOf('visitor', addresses.length)));
});
