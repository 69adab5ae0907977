// test_faults.js - what the web UI shows is current, or it says that it is not: with many tabs, over a
// slow link, and after a hang, a partition, a compaction or a restore.
//
// CLUSTER is a directory of scripts/cluster.bash with n1, n2 and n3, which run with --ui-write.
'use strict';
const fs = require('fs');
const http = require('http');
const {addresses, beginEdit, call, check, ctl, directory, encode, equal, forMembers, goTo, killMember, put, restore,
       runTests, shows, signIn, sleep, startWith, test, texts, untilAllServe, untilTrue, urlOf, whilePaused, withHeld} = require('./suite.js');

const revisions = async page => (await texts(page.locator('.history summary strong'))).map(text => text.split(' ')[1]);

// The driver keeps all pages visible, so this imitates a change of the tab.
const setHidden = (page, isHidden) => page.evaluate(hidden => {
  Object.defineProperty(document, 'hidden', {value: hidden, configurable: true});
  document.dispatchEvent(new Event('visibilitychange'));
}, isHidden);

function untilQuiet(tabs) {
  let last = Date.now();
  tabs.forEach(tab => tab.on('request', () => { last = Date.now(); }));
  return untilTrue('no request for two polling periods', () => Date.now() - last > 1500);
}

// Ends the polling of the tabs, so that they read only after an event.
async function stopTimers(tabs) {
  await Promise.all(tabs.map(tab => tab.evaluate(() => { window.setTimeout = () => 0; })));
  await untilQuiet(tabs);
}

// ---- every view after each fault -------------------------------------------

// Replaces the objects of all views with new ones, whose names contain `mark`. Returns, for each view,
// the selector of the new object. n1 may be unusable.
let undo = async () => {};
async function markAllViews(mark) {
  const at = (method, request) => call(method, request, addresses[1]);
  ctl(`put config ${mark}`); // this waits for a leader
  await undo();
  const {ID: lease} = await at('lease/grant', {TTL: '3600'});
  await at('kv/put', {key: encode(`lock-${mark}/${BigInt(lease).toString(16)}`), lease});
  await at('pawl/guard/add', {prefix: encode(`guard-${mark}/`), lock: encode('writer')});
  await at('auth/user/add', {name: `user-${mark}`, options: {no_password: true}});
  undo = async () => {
    await at('lease/revoke', {ID: lease});
    await at('pawl/guard/remove', {prefix: encode(`guard-${mark}/`)});
    await at('auth/user/delete', {name: `user-${mark}`});
  };
  return selectorsOf(mark);
}

const onlyRow = text => `tbody tr:only-child:has-text("${text}")`;
const selectorsOf = mark => ({
  'keys/config': `.detail .card > .value:text-is("${mark}")`,
  keys: `.tree summary:has-text("lock-${mark}/")`,
  locks: onlyRow(`lock-${mark}`),
  leases: onlyRow(`lock-${mark}`),
  guards: onlyRow(`guard-${mark}`),
  users: onlyRow(`user-${mark}`),
});

// Opens a tab for each view on n1, and calls run(allShow, tabs). allShow(selectors) waits for all tabs.
async function withAllViews(openTab, mark, run) {
  const tabs = {};
  const allShow = selectors => Promise.all(Object.entries(tabs).map(([view, tab]) => tab.waitForSelector(selectors[view])));
  const selectors = await markAllViews(mark);
  try {
    for (const view of Object.keys(selectors)) {
      tabs[view] = await openTab();
      await tabs[view].goto(urlOf(view));
    }
    await run(allShow, Object.values(tabs));
  } finally {
    await Promise.all(Object.values(tabs).map(tab => tab.close()));
  }
}

const areHealthy = tabs => Promise.all(tabs.map(tab => tab.waitForSelector('#summary:text-is("Healthy")')));

const areMarkedOld = tabs => Promise.all(tabs.map(async tab => {
  await tab.waitForSelector('#unchecked:visible');
  await tab.waitForSelector(`.problem a[href="${urlOf(new URL(tab.url()).hash.slice(2), addresses[1])}"]`);
}));

async function testOverdue(page) {
  const isMarked = () => page.isVisible('#unchecked');
  await page.goto(urlOf('keys'));
  await test('a read is overdue before its timeout, and the page recovers by itself', async () => {
    await areHealthy([page]);
    await withHeld(page, 'cluster/member/list', () => true, async () => {
      await page.waitForRequest('**/member/list');
      await page.waitForSelector('.problem.warn:has-text("slow to complete a read") a');
      equal([await isMarked(), await page.textContent('#summary')], [true, 'Waiting']);
    });
    await areHealthy([page]);
    equal(await isMarked(), false);
  });
  await test('a read is not overdue because the page itself was busy, as it is while it draws a large value', async () => {
    await page.reload(); // the page forgets the slow reads above
    await areHealthy([page]);
    equal(await page.evaluate(list => new Promise(resolve => {
      const {fetch} = window;
      window.fetch = async (url, options) => {
        if (!url.pathname.endsWith('/member/list')) {
          return fetch(url, options);
        }
        window.fetch = fetch;
        await Promise.resolve(); // the page starts its timers first
        for (const end = performance.now() + 2000; performance.now() < end;);
        await new Promise(resume => setTimeout(resume, 10)); // the timers that are due run before the response
        resolve(document.getElementById('summary').textContent);
        return Response.json(list);
      };
    }), await call('cluster/member/list', {})), 'Healthy');
  });
  await test('a link that is always slow is not called overdue', async () => {
    await page.route('**/member/list', route => sleep(1000).then(() => route.continue()).catch(() => {}));
    await page.reload();
    for (let i = 0; i < 2; i++) {
      await page.waitForResponse('**/member/list');
    }
    await areHealthy([page]);
    await page.evaluate(() => new MutationObserver(() => { window.wasMarked ||= !document.getElementById('unchecked').hidden; })
      .observe(document.getElementById('unchecked'), {attributes: true}));
    for (let i = 0; i < 2; i++) {
      await page.waitForResponse('**/member/list');
    }
    equal(await page.evaluate(() => Boolean(window.wasMarked)), false);
  });
  await page.close();
}

async function testAllViews(openTab) {
  await test('every view is marked as old while its member hangs, and recovers with it', () =>
    withAllViews(openTab, 'a', async (allShow, tabs) => {
      await allShow(selectorsOf('a'));
      await areHealthy(tabs);
      await whilePaused('n1', () => areMarkedOld(tabs).then(() => markAllViews('b')));
      await allShow(selectorsOf('b'));
      await Promise.all(tabs.map(tab => tab.waitForSelector('#unchecked', {state: 'hidden'})));
    }));
  await untilAllServe();
  await test('a hidden tab sends nothing, and is current when it is shown again', () =>
    withAllViews(openTab, 'c', async (allShow, tabs) => {
      await allShow(selectorsOf('c'));
      await Promise.all(tabs.map(tab => setHidden(tab, true)));
      await untilQuiet(tabs);
      const selectors = await markAllViews('d');
      // With its timers stopped, a tab can be current only if it reads as soon as it is shown.
      await stopTimers(tabs);
      await Promise.all(tabs.map(tab => setHidden(tab, false)));
      await allShow(selectors);
    }));
  await test('every view shows the data of a restored backup', () => withAllViews(openTab, 'e', async allShow => {
    const undoBackup = undo;
    ctl(`snapshot save ${directory}/backup.db`);
    await allShow(await markAllViews('f'));
    restore(`${directory}/backup.db`);
    undo = undoBackup;
    await allShow(selectorsOf('e'));
  }));
  await untilAllServe();
}

// With a secret that the others do not have, n1 is cut off from them, but not from the browser.
async function testPartition(openTab) {
  fs.writeFileSync(`${directory}/secret`, `${encode('x'.repeat(32))}\n`, {mode: 0o600});
  const cutOff = async stopped => {
    forMembers('member_stop', stopped);
    startWith('n1', `--cluster-secret-file=${directory}/secret`);
    await untilTrue('n1 responds', () => call('cluster/member/list', {}).catch(() => false));
  };

  await cutOff(['n1']);
  await test('every view of a member that is cut off links to the others', () =>
    withAllViews(openTab, 'g', (allShow, tabs) => areMarkedOld(tabs)));
  await test('a tab that is shown again does not repeat an old verdict on a fault', async () => {
    const page = await openTab();
    await page.goto(urlOf('cluster', addresses[1]));
    await page.waitForSelector('#summary:text-is("Needs attention")');
    await isConnectingWhenShown(page).finally(() => page.close());
  });
  await cutOff(['n1', 'n3']); // n1 reports a wrong secret for n2, and no response for n3
  await test('the page claims only what its member knows', async () => {
    const page = await openTab();
    await page.goto(urlOf('cluster'));
    await page.waitForSelector('.verdict.bad:has-text("no quorum on n1"):has-text("responding to n1")');
    await page.waitForSelector('.problem:has-text("may still have a quorum")');
    await page.waitForSelector('.problem:has-text("n3 is not responding to n1")');
    equal(await page.locator('.problem:has-text("recovery"):not(:has-text("may still have a quorum"))').count(), 0);
    await page.close();
  });
  forMembers('member_stop', ['n1']);
  forMembers('member_restart', ['n1', 'n3']);
  await untilAllServe();
}

// ---- the keys --------------------------------------------------------------

async function testTabs(openTab) {
  await test('ten tabs follow their keys, although they share six connections', async () => {
    const tabs = [];
    for (let i = 0; i < 10; i++) {
      await put(`tab${i}`, 'old');
      tabs.push(await openTab());
      await tabs[i].goto(urlOf(`keys/tab${i}`));
      await shows(tabs[i], 'old');
    }
    for (const [i, tab] of tabs.entries()) {
      await put(`tab${i}`, 'new');
      await shows(tab, 'new');
      await areHealthy([tab]);
      await tab.close();
    }
  });
}

// The page also says "Connecting…" once the held request has timed out, so this looks at the next frame.
const isConnectingWhenShown = page => withHeld(page, 'pawl/maintenance/clusterstats', () => true, async () => {
  await page.waitForRequest('**/clusterstats');
  await setHidden(page, false);
  await page.evaluate(() => new Promise(requestAnimationFrame));
  equal(await page.textContent('#summary'), 'Connecting…');
});

async function testKeys(page) {
  const write = async (key, value) => (await put(key, value)).header.revision;
  const whileOffline = async change => {
    await page.context().setOffline(true);
    await page.waitForSelector('.detail .failure:has-text("may be out of date")');
    await change();
    await call('kv/compaction', {revision: await write('other', '')});
    await page.context().setOffline(false);
  };
  await test('after a compaction, the history has no hidden gap', async () => {
    let third;
    await write('gap', 'v1');
    await page.goto(urlOf('keys/gap'));
    await page.waitForSelector('.history li');
    await whileOffline(async () => {
      await write('gap', 'v2');
      third = await write('gap', 'v3');
    });
    const fourth = await write('gap', 'v4');
    await untilTrue('the last change', async () => (await revisions(page))[0] === fourth);
    equal(await revisions(page), [fourth, third]);
  });
  await test('a key is gone if its deletion was compacted while the browser was offline', async () => {
    await whileOffline(() => call('kv/deleterange', {key: encode('gap')}));
    await page.waitForSelector('.detail :text("Key not found")');
    await page.waitForSelector('.history', {state: 'detached'});
  });
  await test('a search says how old it is, and is repeated when its tab is shown or after a failure', async () => {
    await page.fill('#search', 'needle');
    await page.waitForSelector('.browse :text("Searched") time');
    await setHidden(page, true);
    await put('needle', '');
    await setHidden(page, false);
    await page.waitForSelector('.browse a:text-is("needle"):visible', {timeout: 50000}); // before the next period
    await page.context().setOffline(true);
    await page.fill('#search', 'needl');
    await page.waitForSelector('.browse [role=status].failure');
    await page.context().setOffline(false);
    await page.waitForSelector('.browse a:text-is("needle"):visible', {timeout: 50000});
    await page.fill('#search', '');
  });
  await test('a tab that is shown again is not called healthy before it has read the stats', async () => {
    await areHealthy([page]);
    await isConnectingWhenShown(page);
    await areHealthy([page]);
  });
  await test('the value never waits for its history, and is not read again until it changes', async () => {
    for (let i = 0; i < 12; i++) {
      await put('large', `${i}`.padEnd(200000, '\n'));
    }
    await withHeld(page, 'pawl/history/changes', ({before}) => before > 0, async () => {
      await goTo(page, '#/keys/large');
      await shows(page, '11');
      await put('large', '12'.padEnd(200000, '\n'));
      await shows(page, '12');
    });
    await untilTrue('the history has the new value', async () =>
      (await revisions(page))[0] === (await call('kv/range', {key: encode('large'), keys_only: true})).kvs[0].mod_revision);
    await untilTrue('a megabyte of history', async () => (await revisions(page)).length === 5);
    await page.click('text=Show older changes');
    await untilTrue('another megabyte', async () => (await revisions(page)).length === 10);
    const oldest = (await revisions(page)).at(-1);
    await call('kv/compaction', {revision: oldest});
    await page.click('text=Show older changes');
    await page.waitForSelector(`text=Revisions before ${oldest} were compacted`);
    const paths = [], note = request => paths.push(request.url().split('/v3/')[1]);
    page.on('request', note);
    await untilTrue('three polls', () => paths.filter(path => path === 'kv/range').length >= 6);
    page.off('request', note);
    equal(paths.filter(path => path === 'pawl/history/changes'), []);
  });
  await test('a response that takes longer than the timeout is read while it makes progress', async () => {
    const session = await page.context().newCDPSession(page);
    const limitTo = downloadThroughput => session.send('Network.emulateNetworkConditions',
      {offline: false, latency: 0, downloadThroughput, uploadThroughput: -1});
    await put('slow', 'slow'.padEnd(900000, '\n'));
    await limitTo(200000);
    await goTo(page, '#/keys/slow');
    await shows(page, 'slow').finally(() => limitTo(-1));
  });
  await test('a long text is cut between two characters', async () => {
    await put('russian', `a${'я'.repeat(60000)}`);
    await goTo(page, '#/keys/russian');
    await page.waitForSelector('.detail h2:text-is("russian") ~ .value');
    const text = await page.textContent('.detail .card > .value');
    check(text.slice(0, 20), text === `a${'я'.repeat(49999)}`, 'Cyrillic');
  });
  await test('"Skip to content" stays in the view', async () => {
    await goTo(page, '#/locks');
    await page.waitForSelector('nav [aria-current][href="#/locks"]');
    await page.focus('.skip');
    await page.keyboard.press('Enter');
    equal(await page.evaluate(() => [location.hash, document.activeElement.id]), ['#/locks', 'view']);
  });
}

// ---- dialogs and logins ----------------------------------------------------

const save = page => page.click('dialog button:text-is("Save")');

async function testOwnWrite(openTab) {
  await test('a saved value is shown without waiting for the next poll', async () => {
    const page = await openTab();
    await put('own', 'old');
    await page.goto(urlOf('keys'));
    await beginEdit(page, 'own', 'new');
    await page.waitForSelector('dialog button:text-is("Save"):enabled');
    await stopTimers([page]);
    await save(page);
    await shows(page, 'new').finally(() => page.close());
  });
}

async function testDialogs(page) {
  await test('the second click of a double click does not confirm a deletion', async () => {
    await put('app/config', 'kept');
    await goTo(page, '#/keys/app/config');
    await shows(page, 'kept');
    const wasSubmitted = await page.evaluate(() => {
      let isSubmitted = false;
      document.querySelector('main button.danger').click();
      document.querySelector('dialog form').addEventListener('submit', () => { isSubmitted = true; });
      document.querySelector('dialog button.danger').click();
      return isSubmitted;
    });
    await page.keyboard.press('Escape');
    equal(wasSubmitted, false);
  });
}

async function listen(server) {
  await new Promise(resolve => server.listen(0, '127.0.0.1', resolve));
  return `127.0.0.1:${server.address().port}`;
}

async function testLogins(openPage) {
  const page = await openPage();
  await test('enabling authentication leads to the form, and back to the same key', async () => {
    await page.goto(urlOf('keys/app/config'));
    await shows(page, 'kept');
    ['user add root:root', 'user add app:app', 'role add app', 'role grant-permission app read --prefix app/',
     'user grant-role app app', 'auth enable'].forEach(words => ctl(words));
    await page.waitForSelector('#sign-in:visible');
    equal(await page.innerHTML('#view'), '');
    await signIn(page, 'app', 'app');
    await shows(page, 'kept');
  });
  await test('a tab whose member has failed links to the other members, and resumes with its own', async () => {
    killMember('n1');
    await page.waitForSelector(`.problem a:text-is("http://${addresses[1]}")`);
    await goTo(page, '#/cluster');
    await page.waitForSelector('.verdict:has-text("cannot read from its member")');
    ctl('--user root:root put app/config later');
    forMembers('member_restart', ['n1']);
    await goTo(page, '#/keys/app/config');
    await shows(page, 'later');
  });
  await page.close();
  await test('another program at an advertised URL gets no request', async () => {
    const received = [], fresh = await openPage();
    const other = await listen(http.createServer((request, response) => { // it allows all origins, as etcd does
      received.push(request.url);
      response.writeHead(request.method === 'OPTIONS' ? 200 : 404,
        {'Access-Control-Allow-Origin': '*', 'Access-Control-Allow-Headers': 'content-type, authorization'}).end();
    }));
    killMember('n1');
    startWith('n1', `--advertise-client-urls=http://${addresses[0]},http://${other}`);
    await untilTrue('n1 advertises the URL', () =>
      fetch(`http://${addresses[0]}/ui/flags.js`).then(response => response.text()).then(text => text.includes(other), () => false));
    await fresh.goto(urlOf('keys/app/config'));
    await fresh.waitForSelector('#sign-in:visible');
    await fresh.route(`http://${addresses[0]}/v3/auth/authenticate`, route => route.abort(), {times: 1});
    await signIn(fresh, 'app', 'app');
    await fresh.waitForSelector(`#sign-in-error a:text-is("http://${addresses[1]}")`);
    await signIn(fresh, 'app', 'app');
    await shows(fresh, 'later');
    killMember('n1');
    await fresh.waitForSelector('.problem:has-text("cannot connect")');
    equal(received, []);
  });
}

runTests(async (openPage, openWindow) => {
  await untilAllServe();
  const openTab = await openWindow();
  await testTabs(openTab);
  await testOwnWrite(openTab);
  await testOverdue(await openTab());
  await testAllViews(openTab);
  await testPartition(openTab);
  const page = await openTab();
  await testKeys(page);
  await testDialogs(page);
  await page.close();
  await testLogins(openPage);
});
