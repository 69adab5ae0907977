// test_page.js [--screenshots DIR] - what the page shows, while the cluster changes.
//
// CLUSTER is a directory of scripts/cluster.bash with n1, n2 and n3.
'use strict';
const {spawn} = require('child_process');
const fs = require('fs');
const path = require('path');
const {addresses, check, directory, equal, goTo, runTests, sleep, test, texts, untilTrue} = require('./suite.js');

const TRIES = 7, SLOW_TRIES_MAX = 2;
const STEP_MS = 50; // an idle machine needs less: see stepMs()
const shots = process.argv[2] === '--screenshots' ? process.argv[3] : undefined;

const encode = text => Buffer.from(text).toString('base64');

async function call(method, request, address = addresses[0]) {
  const response = await fetch(`http://${address}/v3/${method}`,
    {method: 'POST', body: JSON.stringify(request)});
  const message = await response.json();
  if (!response.ok) {
    throw new Error(`${method}: ${message.message}`);
  }
  return message;
}

const put = (key, value) => call('kv/put', {key: encode(key), value: encode(value)});

// The time of a request and a frame in the browser: what the load of the machine
// adds to each step, without any code of the page.
async function stepMs(page) {
  const start = Date.now();
  await page.evaluate(async () => {
    await (await fetch('/version', {cache: 'no-store'})).text();
    await new Promise(requestAnimationFrame);
  });
  return Date.now() - start;
}

// change(i) changes the cluster, and returns the selector of what the page must show.
// Most tries must take less than a second. If steps are slow during a try, its limit
// grows by the same factor.
async function isFast(page, change) {
  const tries = [];
  for (let i = 0; i < TRIES; i++) {
    const selector = await change(i), start = Date.now();
    let steps = 0, total = 0;
    await untilTrue(selector, async () => {
      total += await stepMs(page);
      steps++;
      return await page.locator(selector).count() > 0;
    });
    tries.push([Date.now() - start, Math.round(1000 * Math.max(1, total / steps / STEP_MS))]);
  }
  const times = tries.map(([ms, limit]) => `${ms} of ${limit} ms`).join(', ');
  console.log(`   ${times}`);
  check(times, tries.filter(([ms, limit]) => ms >= limit).length <= SLOW_TRIES_MAX,
        `at most ${SLOW_TRIES_MAX} slow tries`);
}

async function findLeader() {
  let leader;
  await untilTrue('there is a leader', async () => {
    leader = (await call('maintenance/status', {})).leader;
    return leader !== undefined;
  });
  const {members} = await call('cluster/member/list', {});
  return {leader: members.find(m => m.ID === leader), members};
}

// Returns the selector of the new leader.
async function moveLeader() {
  const {leader, members} = await findLeader();
  const next = members[(members.indexOf(leader) + 1) % members.length];
  await call('maintenance/transfer-leadership', {targetID: next.ID},
             leader.clientURLs[0].slice('http://'.length));
  return `.leader[data-member="${next.name}"]`;
}

async function testCluster(page) {
  await test('the page at / shows three members, one of them leads', async () => {
    await page.goto(`http://${addresses[0]}/`);
    await page.waitForSelector('.leader');
    await untilTrue('three members respond', async () =>
      await page.locator('.leader, .follower').count() === 3);
    equal(await texts(page.locator('.members h3')).then(all => all.map(t => t.slice(0, 2))),
          ['n1', 'n2', 'n3']);
    equal(await page.locator('.leader').count(), 1);
    equal(await page.locator('.problem').count(), 0);
  });
  await test('all files of the page have less than 150 kB', async () => {
    const bytes = await page.evaluate(() => performance.getEntries()
      .filter(({entryType, name}) => /navigation|resource/.test(entryType) && name.includes('/ui/'))
      .reduce((total, entry) => total + entry.decodedBodySize, 0));
    check(bytes, bytes > 10000 && bytes < 150000);
  });
  await test('a new leader is shown within a second', () => isFast(page, moveLeader));
}

async function testKeys(page) {
  await test('a new key is shown within a second', async () => {
    await goTo(page, '#/keys');
    await page.waitForSelector('.tree >> text=There are no keys');
    await isFast(page, async i => {
      await put(`new${i}`, 'x');
      return `.tree >> text="new${i}"`;
    });
  });
  await test('folders open, with the number of their keys', async () => {
    for (const key of ['app/a/1', 'app/a/2', 'app/config']) {
      await put(key, '{"workers":4,"big":12345678901234567890}');
    }
    await page.click('.tree summary:has-text("app/")');
    await page.waitForSelector('.tree summary:has-text("a/ 2 keys")');
    await page.click('.tree >> text=config');
    await page.waitForSelector('.value:has-text("12345678901234567890")');
  });
  await test('a folder that needs several requests has the right number', async () => {
    const ids = Array.from({length: 100}, (_, i) => i);
    for (let part = 0; part < 7; part++) {
      await call('kv/txn', {success: ids.map(i =>
        ({request_put: {key: encode(`many/${part}/${i}`), value: encode('')}}))});
    }
    await page.waitForSelector('.tree summary:has-text("many/ 700 keys")');
    await page.waitForSelector('.tree summary:has-text("app/ 3 keys")');
  });
  await test('the history of a key: each change, also before a deletion', async () => {
    await put('app/config', '{"workers":8,"big":12345678901234567890}');
    await call('kv/deleterange', {key: encode('app/config')});
    await put('app/config', 'new');
    const changes = page.locator('.history li');
    await untilTrue('four changes', async () => await changes.count() === 4);
    equal(await texts(page.locator('.history .change')), ['created', 'deleted', 'changed', 'created']);
    await changes.nth(2).locator('summary').click();
    await page.waitForSelector('.difference ins');
    equal(await texts(changes.nth(2).locator('del, ins')), ['-   "workers": 4,', '+   "workers": 8,']);
    await page.selectOption('#base', 'now');
    await untilTrue('the difference from now', async () =>
      (await texts(changes.nth(2).locator('ins'))).join() === '+ new');
  });
  await test('the history after a compaction begins with the oldest value', async () => {
    const {header} = await put('old', '1');
    await put('other', '1');
    await call('kv/compaction', {revision: String(Number(header.revision) + 1)});
    await put('old', '2');
    await goTo(page, '#/keys/old');
    await untilTrue('two changes', async () => await page.locator('.history li').count() === 2);
    await page.waitForSelector('text=were compacted');
  });
  await test('a long history is shown in parts', async () => {
    for (let i = 0; i < 51; i++) { // in a transaction, a key may be changed once
      await Promise.all(Array.from({length: 10}, () => put('long', `${i}`)));
    }
    await goTo(page, '#/keys/long');
    const changes = page.locator('.history li');
    await untilTrue('the last 500 changes', async () => await changes.count() === 500);
    await page.click('text=Show older changes');
    await untilTrue('all changes', async () => await changes.count() === 510);
    equal(await page.locator('text=Show older changes').count(), 0);
  });
  await test('a search finds a part of a key', async () => {
    await page.fill('#search', 'CONF');
    await page.waitForSelector('.browse a:has-text("app/config")');
    equal(await page.locator('.browse a:visible').count(), 1);
    await page.fill('#search', '');
  });
  await test('the keyboard goes through the tree: a selected key keeps the focus', async () => {
    const focused = () => page.evaluate(() => document.activeElement.textContent);
    await page.focus('.tree >> text="old"');
    for (const key of ['old', 'other']) {
      await page.keyboard.press('Enter');
      await page.waitForSelector(`.detail h2:text-is("${key}")`);
      equal(await focused(), key);
      await page.keyboard.press('Tab');
    }
  });
  await test('a key cannot add elements to the page', async () => {
    await put('<img src=x onerror=alert(1)>', '<script>alert(1)</script>');
    await page.click('.tree >> text="<img src=x onerror=alert(1)>"');
    await page.waitForSelector('.value:has-text("<script>")');
    equal(await page.locator('main img, main script').count(), 0);
  });
}

async function testWriting(page) {
  const key = encode('édit');
  const stored = async () => (await call('kv/range', {key})).kvs?.[0];
  const open = name => page.click(`main button:text-is("${name}")`);
  const press = name => page.click(`dialog button:text-is("${name}")`);
  const closed = () => page.waitForSelector('dialog', {state: 'detached'});
  const shows = value => page.waitForSelector(`.value:text-is("${value}")`);
  const isRefused = async why => {
    await page.waitForSelector(`dialog .failure:has-text("${why}")`);
    await press('Cancel');
    await closed();
  };
  const create = async value => {
    await open('New key');
    await page.fill('dialog input', 'édit');
    await page.fill('dialog textarea', value);
    await press('Create');
  };
  await test('a key is created, unless it exists', async () => {
    await create('ü');
    await closed();
    await shows('ü');
    await create('second');
    await isRefused('exists already');
    equal((await stored()).value, encode('ü'));
  });
  await test('an edit keeps the lease of the key', async () => {
    const {ID} = await call('lease/grant', {TTL: '600'});
    await call('kv/put', {key, value: encode('leased'), lease: ID});
    await shows('leased');
    await open('Edit');
    equal(await page.inputValue('dialog textarea'), 'leased');
    await page.fill('dialog textarea', 'a\nb\n');
    await press('Save');
    await closed();
    const {value, lease} = await stored();
    await call('lease/revoke', {ID});
    equal([value, lease], [encode('a\nb\n'), ID]);
  });
  await test('a key that has changed meanwhile is not edited or deleted', async () => {
    for (const [button, action] of [['Edit', 'Save'], ['Delete', 'Delete']]) {
      await put('édit', 'old');
      await shows('old');
      await open(button);
      await put('édit', 'newer');
      await shows('newer');
      await press(action);
      await isRefused('changed meanwhile');
      equal((await stored()).value, encode('newer'));
    }
  });
  await test('a value that is not text cannot be edited', async () => {
    await put('édit', [0xff, 0]);
    await page.waitForSelector('text=Only plain text');
    equal(await texts(page.locator('.detail .actions button')), ['Delete']);
  });
  await test('a key is deleted only after a confirmation', async () => {
    await open('Delete');
    await page.keyboard.press('Enter'); // Cancel has the focus
    await closed();
    check(await stored());
    await open('Delete');
    await press('Delete');
    await closed();
    equal(await stored(), undefined);
  });
}

async function testLocks(page) {
  const waiting = new AbortController();
  await test('a lock shows its holder, its token and its queue', async () => {
    const leases = [], responses = [];
    for (let i = 0; i < 3; i++) {
      const {ID} = await call('lease/grant', {TTL: '600'});
      leases.push(BigInt(ID).toString(16));
      responses.push(fetch(`http://${addresses[0]}/v3/lock/lock`, {method: 'POST',
        body: JSON.stringify({name: encode('backup'), lease: ID}), signal: waiting.signal}));
      responses[i].catch(() => {}); // it ends with the test
      await untilTrue('an entry in the queue', async () =>
        (await call('kv/range', {key: encode(`backup/${leases[i]}`)})).count === '1');
    }
    const {kvs} = await call('kv/range', {key: encode(`backup/${leases[0]}`)});
    await goTo(page, '#/locks');
    const lock = page.locator('[data-lock=backup]');
    await untilTrue('two waiters', async () => await lock.locator('.queue li').count() === 2);
    equal(await lock.locator('.holder a').innerText(), `lease ${leases[0]}`);
    equal(await lock.locator('.token').innerText(), kvs[0].create_revision);
    equal(await texts(lock.locator('.queue a')), leases.slice(1).map(id => `lease ${id}`));
    await call('lease/revoke', {ID: BigInt(`0x${leases[0]}`).toString()});
    await untilTrue('the next holder', async () =>
      await lock.locator('.holder a').innerText() === `lease ${leases[1]}`);
  });
  await test('a lock of pawlctl shows its owner', async () => {
    const holder = spawn(process.env.PAWLCTL, ['--endpoints', addresses[0], 'lock', '--ttl', '600', 'job']);
    await page.waitForSelector(`[data-lock=job] .holder:has-text(", pid ${holder.pid}")`)
      .finally(() => holder.kill());
  });
  await test('an election is told from a semaphore, whose holder learns why it was broken', async () => {
    const start = (...words) => spawn(process.env.PAWLCTL, ['--endpoints', addresses[0], ...words, '--ttl', '600']);
    const leader = start('elect', 'db', 'host1'), holder = start('lock', 'pool', '--permits', '3');
    let told = '';
    holder.stderr.on('data', text => { told += text; });
    try {
      await page.waitForSelector('[data-lock=db] .kind:has-text("election")');
      await page.waitForSelector('[data-lock=pool] .kind:has-text("semaphore with 3 permits")');
      await page.click('[data-lock=pool] button:has-text("Break")');
      await page.fill('dialog input', 'it hangs');
      await page.click('dialog button:has-text("Break")');
      await untilTrue('the reason', () => /broken by .*: it hangs/.test(told));
      await page.waitForSelector('[data-lock=pool]', {state: 'detached'});
    } finally {
      leader.kill();
      holder.kill();
    }
  });
  await test('leases have links to their keys', async () => {
    await goTo(page, '#/leases');
    await untilTrue('two leases', async () => await page.locator('tbody tr').count() === 2);
    equal(await page.locator('tbody a').count(), 2);
  });
  waiting.abort();
}

async function testAlarm(page) {
  await test('an alarm is shown with what to do, as long as it is active', async () => {
    const {members: [{ID, name}]} = await call('cluster/member/list', {});
    const alarm = {memberID: ID, alarm: 'NOSPACE'};
    await call('maintenance/alarm', {...alarm, action: 'ACTIVATE'});
    await page.waitForSelector(`.problem:has-text("activated for ${name}"):has-text("alarm disarm")`);
    await call('maintenance/alarm', {...alarm, action: 'DEACTIVATE'});
    await page.waitForSelector('.problem', {state: 'detached'});
  });
}

async function testNarrow(page) {
  await test('nothing is wider than a phone', async () => {
    await page.setViewportSize({width: 360, height: 740});
    for (const view of ['cluster', 'keys', 'keys/app/config', 'locks', 'leases']) {
      await goTo(page, `#/${view}`);
      await page.waitForSelector('main h2:visible, main .tree li:visible');
      check(view, await page.evaluate(() =>
        document.documentElement.scrollWidth <= document.documentElement.clientWidth), 'no overflow');
    }
    await page.setViewportSize({width: 1200, height: 800});
  });
}

async function testFailure(page) {
  await test('the page works on when the member that served it is killed', async () => {
    await goTo(page, '#/cluster');
    process.kill(Number(fs.readFileSync(`${directory}/n1.pid`, 'utf8')), 'SIGKILL');
    await page.waitForSelector('.problem:has-text("n1 does not respond")');
    await page.waitForSelector('.problem:has-text("does not survive another failure")');
    await page.waitForSelector('.leader:not([data-member=n1])');
    await goTo(page, '#/keys/app/config');
    await page.waitForSelector('.value:has-text("new")');
  });
}

async function takeScreenshots(browser) {
  for (const [name, colorScheme, width] of [['light', 'light', 1200], ['dark', 'dark', 1200], ['narrow', 'light', 390]]) {
    const page = await browser.newPage({colorScheme, viewport: {width, height: 800}});
    for (const view of ['cluster', 'keys/app/config', 'locks', 'leases']) {
      await page.goto(`http://${addresses[0]}/ui/#/${view}`);
      await page.waitForSelector('main h2');
      await sleep(3000); // for some figures
      await page.screenshot({path: path.join(shots, `${name}-${view.split('/')[0]}.png`)});
    }
    await goTo(page, '#/keys/app/config');
    await page.click('button:text-is("Edit")');
    await page.screenshot({path: path.join(shots, `${name}-edit.png`)});
    await page.close();
  }
}

runTests(async (browser, openPage) => {
  await untilTrue('the cluster works', () => findLeader().catch(() => false));
  const page = await openPage();
  await testCluster(page);
  await testKeys(page);
  await testWriting(page);
  await testLocks(page);
  await testAlarm(page);
  await testNarrow(page);
  if (shots) {
    await takeScreenshots(browser);
  }
  await testFailure(page);
});
