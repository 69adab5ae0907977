// test_logins.js - nothing of a user outlives the login, and a login works behind nginx with a password.
//
// CLUSTER is a directory of scripts/cluster.bash with n1, n2 and n3, which run with --ui-write.
'use strict';
const fs = require('fs');
const {countPrompts, freePort, withNginx} = require('./nginx.js');
const {addresses, ALL, beginEdit, ctl, directory, equal, forMembers, goTo, put, runTests, shows, signIn, test,
       untilAllServe, untilTrue, urlOf, whilePaused, withHeld, withRealTabs} = require('./suite.js');

const asRoot = (words, input) => ctl(`--user root:root ${words}`, input);

// Runs in the page. Returns what it still has of the user anna, of her password, and of what she has read or typed.
const findTraces = () => `${document.documentElement.outerHTML} ${[...document.querySelectorAll('input')].map(({value}) => value)}`
  .match(/secret|merger|hush|anna|sesame|typed/g);

function addAnna() {
  asRoot('user add anna:sesame');
  asRoot('user grant-role anna root');
}

async function testEnds(page) {
  const begin = async () => {
    await page.goto('about:blank');
    await page.goto(urlOf('keys/secret/merger'));
    await signIn(page, 'anna', 'sesame');
    await shows(page, 'hush');
    await page.fill('#search', 'merger');
    await page.waitForSelector('.browse [role=status]:has-text("1 match")');
  };
  const leavesNothing = async () => {
    await page.waitForSelector('#sign-in:visible');
    equal([await page.evaluate(findTraces), new URL(page.url()).hash], [null, '#/keys']);
    await signIn(page, 'app', 'app');
    await page.waitForSelector('.tree summary:has-text("app/")');
    equal(await page.evaluate(findTraces), null);
  };
  await test('signing out needs no member, and leaves nothing for the next user', async () => {
    await begin();
    await whilePaused('n1', async () => {
      await page.click('#sign-out');
      equal([await page.isVisible('#sign-in'), await page.evaluate(findTraces)], [true, null]);
    });
    await leavesNothing();
  });
  await test('Back and a reload show the next user no path of the previous one', async () => {
    for (const leave of [() => page.click('#sign-out').then(() => page.goBack()), () => page.goBack().then(() => page.reload())]) {
      await begin();
      await goTo(page, '#/locks/merger');
      await page.waitForSelector('#filter');
      await leave();
      await page.waitForSelector('#sign-in:visible');
      await signIn(page, 'app', 'app');
      await page.waitForSelector('.tree summary:has-text("app/")');
      equal([await page.evaluate(findTraces), new URL(page.url()).hash], [null, '#/keys']);
      await page.goForward();
      await page.waitForSelector('#filter');
      equal([await page.evaluate(findTraces), new URL(page.url()).hash], [null, '#/locks']);
    }
  });
  await test('after a reload, the same user returns to the same key', async () => {
    await begin();
    await page.reload();
    await signIn(page, 'anna', 'sesame');
    await shows(page, 'hush');
  });
  await test('a user without a password is told to use a certificate', async () => {
    asRoot('user add robot --no-password');
    await page.reload();
    await signIn(page, 'robot', 'guess');
    await page.waitForSelector('#sign-in-error:has-text("needs a certificate")');
  });
  await test('a response that arrives after the sign-out is dropped', async () => {
    await begin();
    await withHeld(page, 'pawl/maintenance/clusterstats', () => true, async () => {
      await page.waitForRequest('**/clusterstats');
      await page.click('#sign-out');
    });
    await leavesNothing();
  });
  await test('a new password ends the login, with its dialog and its write', async () => {
    await begin();
    await beginEdit(page, 'secret/merger', 'typed');
    let writes = 0;
    await page.route('**/kv/txn', route => { // the password changes while the draft is on its way
      if (++writes === 1) {
        asRoot('user passwd anna', 'other\nother\n');
      }
      return route.continue();
    });
    await page.click('dialog button:text-is("Save")');
    await leavesNothing().finally(() => asRoot('user passwd anna', 'sesame\nsesame\n'));
    equal(writes, 1);
  });
  await test('deleting the user ends the login', async () => {
    await begin();
    asRoot('user delete anna');
    await leavesNothing().finally(addAnna);
  });
  await test('the value of a key disappears with the permission to read it', async () => {
    await begin();
    asRoot('user revoke-role anna root');
    await page.waitForSelector('.detail:has-text("permission denied"):not(:has-text("hush"))')
      .finally(() => asRoot('user grant-role anna root'));
  });
  await test('the form shows that a sign-in is waiting', async () => {
    await page.reload();
    await withHeld(page, 'auth/authenticate', () => true, async () => {
      await signIn(page, 'app', 'app');
      await page.waitForSelector('#sign-in button:text-is("Signing in…"):disabled');
    });
    await page.waitForSelector('#sign-out:text-is("Sign out app")');
  });
  await page.close();
}

const testBack = () => test('Back restores a page from the back/forward cache without its login', () => withRealTabs(async openTab => {
  const tab = await openTab(urlOf('keys/secret/merger')), until = condition => untilTrue(condition, () => tab.evaluate(condition));
  const signInAsAnna = async () => {
    await until(() => document.getElementById('sign-in')?.checkVisibility());
    await tab.evaluate(() => {
      const {elements} = document.getElementById('sign-in');
      [elements.name.value, elements.password.value] = ['anna', 'sesame'];
      elements.name.form.requestSubmit();
    });
    await until(() => document.querySelector('.value')?.textContent === 'hush');
  };
  await signInAsAnna();
  await tab.evaluate(`() => window.addEventListener('pageshow', () => { window.restored = {traces: (${findTraces})()}; })`);
  await tab.evaluate(`() => location.assign('http://${addresses[1]}/version')`);
  await until(() => location.pathname === '/version' && document.readyState === 'complete');
  await tab.evaluate(() => history.back());
  await until(() => window.restored !== undefined); // a page that is loaded again has no listener
  equal(await tab.evaluate(() => JSON.stringify(window.restored)), '{"traces":null}');
  await signInAsAnna();
}));

async function testProxy(page, proxy) {
  const prompts = await countPrompts(page), hosts = new Set();
  page.on('request', request => hosts.add(new URL(request.url()).host));
  await test('behind nginx with a password, the browser asks for it once, also if pawl’s password is wrong', async () => {
    await page.goto(urlOf('keys/app/config', proxy));
    await signIn(page, 'app', 'wrong');
    await page.waitForSelector('#sign-in-error:has-text("password is wrong")');
    await signIn(page, 'app', 'app');
    await shows(page, 'blue');
    equal(prompts.count, 1);
  });
  await test('it does not ask again when a token expires, or after a sign-out', async () => {
    await page.waitForResponse('**/authenticate');
    asRoot('put app/config green');
    await shows(page, 'green');
    await page.click('#sign-out');
    await signIn(page, 'app', 'app');
    await goTo(page, '#/keys/app/config');
    await shows(page, 'green');
    equal(prompts.count, 1);
  });
  await test('the page stays with the proxy while its member restarts, and when a member is added', async () => {
    forMembers('member_stop', ['n1']);
    await page.waitForSelector('.problem:has-text("HTTP status 502")').finally(() => forMembers('member_restart', ['n1']));
    await untilTrue('a new member', () => Promise.try(() => asRoot('member add n4 --learner --peer-urls http://127.0.0.1:1')).catch(() => false));
    await goTo(page, '#/cluster');
    await page.waitForSelector('.address:text-is("not started yet")');
    await page.waitForSelector('#unchecked', {state: 'hidden'});
    equal([[...hosts], prompts.count, await page.textContent('#sign-out')], [[proxy], 1, 'Sign out app']);
  });
  await test('if the proxy rejects its password, the page says so, and has no link around it', async () => {
    await page.route('**/v3/**', route => route.fulfill({status: 401, contentType: 'text/html', body: '<h1>401</h1>'}));
    await page.waitForSelector('.problem:has-text("A proxy has rejected its password"):not(:has(a))')
      .finally(() => page.unrouteAll({behavior: 'wait'}));
  });
  await test('after `auth disable`, signing out leads to the views', async () => {
    asRoot('auth disable');
    await page.click('#sign-out');
    await page.waitForSelector('#view:visible .members');
    equal(await page.isVisible('#sign-out'), false);
  });
}

runTests(async openPage => {
  const proxy = `127.0.0.1:${freePort()}`;
  await untilAllServe();
  await put('secret/merger', 'hush');
  await put('app/config', 'blue');
  ['user add root:root', 'user add app:app', 'role add app', 'role grant-permission app read --prefix app/',
   'user grant-role app app', 'auth enable'].forEach(words => ctl(words));
  addAnna();
  await testEnds(await openPage());
  await testBack();

  fs.writeFileSync(`${directory}/jwt.key`, 'x'.repeat(32), {mode: 0o600});
  forMembers('member_stop', ALL);
  ALL.forEach(member => fs.appendFileSync(`${directory}/${member}.command`,
    `--cors=http://${proxy}\n--auth-token=jwt,sign-method=HS256,priv-key=${directory}/jwt.key,ttl=5s\n`));
  forMembers('member_restart', ALL);
  await untilTrue('n1 serves the page', () => fetch(urlOf('keys')).then(({ok}) => ok, () => false));
  await withNginx(proxy, `listen ${proxy}; location / { proxy_pass http://${addresses[0]}; }`,
                  async () => testProxy(await openPage(), proxy));
});
