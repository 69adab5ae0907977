// test_claims.js - the web UI claims only what has happened: to a write, to a hidden tab, to a login, and
// to a member without a quorum.
//
// CLUSTER is a directory of scripts/cluster.bash with n1, n2 and n3, which run with --ui-write.
'use strict';
const fs = require('fs');
const {ALL, beginEdit, call, check, ctl, directory, encode, equal, forMembers, goTo, put, restore, runTests,
       shows, signIn, startWith, test, texts, untilAllServe, untilTrue, urlOf, whilePaused, withHeld, withRealTabs} = require('./suite.js');

const stored = key => ctl(`get ${key} --print-value-only`).trim();
const press = (page, name) => page.click(`dialog button:text-is("${name}")`);
const closed = page => page.waitForSelector('dialog', {state: 'detached'});
const says = (page, text) => page.waitForSelector(`dialog .failure:has-text("${text}")`);

// Confirms the open dialog. The write is applied, but its response is lost.
async function loseResponse(page, method, action) {
  await page.route(`**/v3/${method}`, route => route.fetch().then(() => route.abort()), {times: 1});
  await press(page, action);
  await says(page, 'may have been applied, or may still be applied later');
  equal(await texts(page.locator('dialog .actions button')), ['Close', action]);
}

async function beginDelete(page, key) {
  await put(key, 'old');
  await goTo(page, `#/keys/${key}`);
  await page.click(`.detail h2:text-is("${key}") ~ .actions button:text-is("Delete")`);
}

async function testWrites(page) {
  await page.goto(urlOf('keys'));
  await test('a write that was sent cannot be cancelled', async () => {
    await beginDelete(page, 'pending');
    await withHeld(page, 'kv/txn', () => true, async () => {
      await press(page, 'Delete');
      check(await page.isDisabled('dialog button:text-is("Cancel")'));
      for (let i = 0; i < 3; i++) {
        await page.keyboard.press('Escape');
      }
      await page.waitForSelector('dialog[open]');
    });
    await closed(page);
    equal(stored('pending'), '');
  });
  await test('a Save or a Delete whose response was lost succeeds when it is repeated', async () => {
    await put('lost', 'old');
    for (const [action, begin] of [['Save', () => beginEdit(page, 'lost', 'new')], ['Delete', () => beginDelete(page, 'lost2')]]) {
      await begin();
      await loseResponse(page, 'kv/txn', action);
      await press(page, action);
      await closed(page);
    }
    equal([stored('lost'), stored('lost2')], ['new', '']);
  });
  await test('if the key has changed again, the lost write stays in doubt', async () => {
    await beginEdit(page, 'lost', 'mine');
    await loseResponse(page, 'kv/txn', 'Save');
    await put('lost', 'theirs');
    await press(page, 'Save');
    await says(page, 'has changed since you opened it. Your earlier attempt may have been applied.');
    await press(page, 'Close');
  });
  await test('a Break whose response was lost is not called undone', async () => {
    const {ID: lease} = await call('lease/grant', {TTL: '600'});
    await call('pawl/lock/acquire', {name: encode('job'), lease});
    await goTo(page, '#/locks');
    await page.click('[data-lock=job] button:text-is("Break")');
    await page.fill('dialog input', 'it hangs');
    await loseResponse(page, 'pawl/lock/break', 'Break');
    await press(page, 'Break');
    await says(page, 'no longer has the lock. Your earlier attempt may have been applied.');
    await press(page, 'Close');
  });
  await test('after a conflict, the dialog shows the other change, and can still save the draft', async () => {
    await put('shared', 'old');
    await beginEdit(page, 'shared', 'mine');
    await put('shared', 'mine'); // the same value from someone else is a conflict too
    await press(page, 'Save');
    await says(page, 'Nothing was written');
    await put('shared', 'theirs');
    await press(page, 'Overwrite');
    await page.waitForSelector('dialog ins:text-is("+ theirs")');
    await call('kv/deleterange', {key: encode('shared')});
    await press(page, 'Overwrite');
    await press(page, 'Create');
    await closed(page);
    equal(stored('shared'), 'mine');
  });
  await test('a write that the cluster has rejected is not in doubt', async () => {
    await put('guarded/key', 'old');
    await call('pawl/guard/add', {prefix: encode('guarded/'), lock: encode('writer')});
    await beginEdit(page, 'guarded/key', 'new');
    await press(page, 'Save');
    await page.waitForSelector('dialog .failure:text-matches("^pawl: .*guarded.*Nothing was written")');
    await press(page, 'Cancel');
  });
  await test('an error has a text, even if the response has none', async () => {
    await page.route('**/pawl/lock/list', route => route.fulfill({status: 502, body: ''}));
    await goTo(page, '#/locks');
    await page.waitForSelector('main .failure:text-is("HTTP status 502")');
  });
  await page.close();
}

const testHiddenTab = () => test('a tab that was really hidden marks its value until it has read it again', () =>
  withRealTabs(async openTab => {
    await put('hidden', 'old');
    const tab = await openTab(urlOf('keys/hidden')), until = condition => untilTrue(condition, () => tab.evaluate(condition));
    await until(() => document.querySelector('.value')?.textContent === 'old' && document.getElementById('unchecked').hidden);
    await openTab('about:blank');
    await until(() => document.hidden);
    await tab.evaluate(() => { // this records how each frame presents the old value
      window.marks = new Set();
      const beforePaint = new ResizeObserver(() => { // it runs after all callbacks of requestAnimationFrame()
        if (document.querySelector('.value').textContent === 'old' && !document.querySelector('.detail .failure')) {
          window.marks.add(document.getElementById('unchecked').checkVisibility());
        }
      });
      const record = () => {
        beforePaint.disconnect();
        beforePaint.observe(document.body);
        requestAnimationFrame(record);
      };
      document.addEventListener('visibilitychange', record);
    });
    await put('hidden', 'new');
    await whilePaused('n1', async () => {
      await tab.show();
      await until(() => document.querySelector('.problem a') !== null);
    });
    await until(() => document.querySelector('.value').textContent === 'new' && document.getElementById('unchecked').hidden);
    equal(await tab.evaluate(() => [...window.marks].join()), 'true');
  }));

async function testSignOut(page) {
  const signInAsRoot = async () => {
    await goTo(page, '#/keys/secret/merger');
    await signIn(page, 'root', 'root');
    await shows(page, 'hush');
  };
  await put('secret/merger', 'hush');
  await put('app/config', 'blue');
  ctl(`snapshot save ${directory}/backup.db`);
  ['user add root:root', 'user add app:app', 'role add app', 'role grant-permission app read --prefix app/',
   'user grant-role app app', 'auth enable'].forEach(words => ctl(words));
  await page.goto(urlOf('keys'));

  await test('a renewal of the token that is in progress does not undo a sign-out', async () => {
    await signInAsRoot();
    let renewal;
    await withHeld(page, 'auth/authenticate', ({name}) => name === 'root', async () => {
      await Promise.all([page.waitForRequest('**/authenticate'), page.route('**/clusterstats',
        route => route.fulfill({status: 403, json: {code: 16, name: 'INVALID_AUTH_TOKEN'}}), {times: 1})]);
      await page.click('#sign-out');
      renewal = page.waitForEvent('requestfinished', request => request.url().endsWith('/authenticate'));
    });
    await renewal;
    equal(await page.evaluate(async () => (await import('./login.js')).hasPassword()), false);
    await signIn(page, 'app', 'app');
    await page.waitForSelector('#sign-out:text-is("Sign out app")');
  });
  await test('after a restore from before authentication, the tree and the search have all keys', async () => {
    await goTo(page, '#/keys');
    await page.waitForSelector('.tree summary:has-text("app/")');
    await page.fill('#search', 'merger');
    await page.waitForSelector('.browse :text("0 matches")');
    restore(`${directory}/backup.db`);
    await page.waitForSelector('.browse a:text-is("secret/merger")', {timeout: 50000}); // before the next period
    await page.fill('#search', '');
    await page.waitForSelector('.tree summary:has-text("secret/")');
  });
  await page.close();
}

async function testQuorum(openPage) {
  const MISSING = ':has-text("This member has no quorum: 1 of 3"):has-text("n2 ("):has-text("n3 (")';
  fs.writeFileSync(`${directory}/jwt.key`, 'x'.repeat(32), {mode: 0o600});
  forMembers('member_stop', ALL);
  ALL.forEach(member => startWith(member, `--auth-token=jwt,sign-method=HS256,priv-key=${directory}/jwt.key,ttl=5s`));
  ['user add root:root', 'auth enable'].forEach(words => ctl(words));
  const page = await openPage();

  await test('if a JWT expires without a quorum, the member is not called down', async () => {
    await page.goto(urlOf('cluster'));
    await signIn(page, 'root', 'root');
    await page.waitForSelector('.verdict.good');
    forMembers('member_stop', ['n2', 'n3']);
    await page.waitForSelector(`.problem${MISSING}`);
    equal(await page.textContent('#summary'), 'Member has no quorum');
    equal(await page.locator('.no-response[data-member=n1]').count(), 0);
  });
  await test('a login without a quorum names the missing members, as doctor does', async () => {
    await page.reload();
    await signIn(page, 'root', 'root');
    await page.waitForSelector(`#sign-in-error${MISSING} a`);
  });
}

runTests(async openPage => {
  await untilAllServe();
  await testWrites(await openPage());
  await testHiddenTab();
  await untilAllServe();
  await testSignOut(await openPage());
  await testQuorum(openPage);
});
