// test_web_ui.js - what the web UI shows, while the cluster changes.
//
// CLUSTER is a directory of scripts/cluster.bash with n1, n2 and n3.
'use strict';
const {execFileSync, spawn} = require('child_process');
const {addresses, call, check, countIs, directory, encode, equal, goTo, killMember, put, runTests, test, texts, untilTrue} =
  require('./suite.js');

const TRIES = 7, SLOW_TRIES_MAX = 2;
const STEP_MS = 50; // an idle machine needs less: see stepMs()

// While run() runs, the web UI gets the stats of the cluster as change() has changed them.
async function withStats(page, change, run) {
  await page.route('**/clusterstats', async route => {
    const json = await call('pawl/maintenance/clusterstats', {});
    change(json);
    await route.fulfill({json}).catch(() => {}); // the route may have been removed meanwhile
  });
  await run().finally(() => page.unrouteAll({behavior: 'wait'}));
}

// The page is checked for a red text or background, and for the distance to all other buttons.
async function checkDangerous(page) {
  const buttons = await page.locator('button:visible').evaluateAll(all => all
    .filter(button => !document.querySelector('dialog') || button.closest('dialog'))
    .map(button => {
      const {color, backgroundColor} = getComputedStyle(button);
      return {name: button.textContent, colours: [color, backgroundColor], ...button.getBoundingClientRect().toJSON()};
    }));
  const dangerous = buttons.filter(({name}) => name === 'Break' || name === 'Delete');
  check(dangerous.length, dangerous.length > 0, 'a dangerous button');
  for (const a of dangerous) {
    check(a.colours, a.colours.map(colour => colour.match(/\d+/g)).some(([r, g, b]) => r > 1.5 * Math.max(g, b)), 'red');
    for (const b of buttons.filter(other => other !== a)) {
      const gap = Math.max(a.left - b.right, b.left - a.right, a.top - b.bottom, b.top - a.bottom);
      check([a.name, b.name, gap], gap >= 12, 'a gap of 12 pixels');
    }
  }
}

// The time of a request and a frame in the browser: what the load of the machine
// adds to each step, without any code of the web UI.
async function stepMs(page) {
  const start = Date.now();
  await page.evaluate(async () => {
    await (await fetch('/version', {cache: 'no-store'})).text();
    await new Promise(requestAnimationFrame);
  });
  return Date.now() - start;
}

// change(i) changes the cluster, and returns the selector of what the web UI must show.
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
  await test('the web UI at / shows three members, one of them leads', async () => {
    await page.goto(`http://${addresses[0]}/`);
    await page.waitForSelector('.leader');
    await untilTrue('three members respond', async () =>
      await page.locator('.leader, .follower').count() === 3);
    equal(await texts(page.locator('.members tbody th')), ['n1', 'n2', 'n3']);
    equal(await page.locator('.leader').count(), 1);
    await countIs(page, '.problem', 0);
  });
  await test('the first screen says that the cluster is healthy, and shows its links', async () => {
    await page.waitForSelector('.verdict:has-text("is healthy"):has-text("tolerate the failure of 1 voting member")');
    await countIs(page, '.link.working', 3);
    const {y, height} = await page.locator('.links').boundingBox();
    check(y + height, y + height < 600, 'the links without scrolling');
  });
  await test('a link is broken if only one of its ends reports a failure', async () => {
    const {members} = await call('cluster/member/list', {});
    const [n2, n3] = ['n2', 'n3'].map(name => members.find(m => m.name === name).ID);
    await withStats(page, stats => {
      stats.members.find(({id}) => id === n3).stats.links = [{member: n2, failure: 'no route'}];
    }, async () => {
      await page.waitForSelector('.links figcaption:text-is("1 of 3 links is broken.")');
      equal(await page.textContent('.link.broken[data-link="n2 n3"] title'), 'n3 cannot reach n2: no route');
    });
  });
  await test('a cluster with a warning, or without a leader, is not called healthy', async () => {
    await withStats(page, stats => {
      stats.problems = [{severity: 'WARNING', check: 'disk', title: 'Slow', advice: 'Wait.'}];
    }, () => page.waitForSelector('.verdict.warn:has-text("with 1 warning")'));
    await withStats(page, stats => stats.members.forEach(m => delete m.stats.leader),
      () => page.waitForSelector('.verdict.warn:has-text("has no leader")'));
  });
  await test('the last backup is shown with its age, by the clock of the member', async () => {
    await page.waitForSelector('[data-tile="Last backup"]:has-text("None")');
    execFileSync(process.env.PAWLCTL, ['--endpoints', addresses[1], 'snapshot', 'save', `${directory}/backup.db`],
                 {stdio: 'pipe'});
    await page.waitForSelector('[data-tile="Last backup"] time');
    await withStats(page, stats => stats.members.forEach(({stats: f}) => {
      f.time_ms = 1000 * f.backup_time + 200000;
    }), () => page.waitForSelector('[data-tile="Last backup"] time:text-is("3 min ago")'));
  });
  await test('ages are rounded down to one unit', async () => {
    equal(await page.evaluate(async () => [-5, 9, 59.9, 60, 3599, 3600, 172799, 172800].map((await import('./text.js')).ago)),
          ['just now', 'just now', '59 s ago', '1 min ago', '59 min ago', '1 h ago', '47 h ago', '2 days ago']);
  });
  await test('all files of the web UI have less than 150 kB', async () => {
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
    await changes.nth(2).locator('ins').waitFor();
    equal(await texts(changes.nth(2).locator('del, ins')),
          ['- {"workers":4,"big":12345678901234567890}', '+ {"workers":8,"big":12345678901234567890}']);
    await page.selectOption('#base', 'now');
    await untilTrue('the difference from now', async () =>
      (await texts(changes.nth(2).locator('ins'))).join() === '+ new');
  });
  await test('the history after a compaction begins with the oldest value', async () => {
    await put('old', '0');
    const {header} = await put('old', '1');
    await put('other', '1');
    await call('kv/compaction', {revision: String(Number(header.revision) + 1)});
    await put('old', '2');
    await goTo(page, '#/keys/old');
    await untilTrue('two changes', async () => await page.locator('.history li').count() === 2);
    await page.waitForSelector('text=were compacted');
  });
  await test('the last change is open, with numbered lines and without distant ones', async () => {
    const lines = Array.from({length: 20}, (_, i) => `line ${i + 1}`);
    await put('app/a/1', lines.join('\n'));
    await put('app/a/1', lines.with(9, 'ten\nmore').join('\n'));
    await goTo(page, '#/keys/app/a/1');
    await page.waitForSelector('.difference ins:has-text("more")');
    equal(await page.locator('.difference > *').evaluateAll(rows =>
      rows.map(({dataset, textContent}) => `${dataset.old ?? ''}|${dataset.new ?? ''}|${textContent}`)),
    ['||6 unchanged lines', '7|7|  line 7', '8|8|  line 8', '9|9|  line 9', '10||- line 10', '|10|+ ten', '|11|+ more',
     '11|12|  line 11', '12|13|  line 12', '13|14|  line 13', '||7 unchanged lines']);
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
      await page.keyboard.press('ArrowDown');
    }
  });
  await test('Tab leaves a long list after a few stops', async () => {
    const stops = await page.locator('.tree > ul > li > :is(a, details)').evaluateAll(all =>
      all.map(entry => entry.querySelector('summary') ?? entry).filter(({tabIndex}) => tabIndex === 0).map(stop => stop.textContent));
    equal(stops, ['app/ 3 keys', 'other']);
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
  const isRejected = async why => {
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
    await isRejected('already exists');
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
      await isRejected('changed since you opened it');
      equal((await stored()).value, encode('newer'));
    }
  });
  await test('a value that is not text cannot be edited', async () => {
    await put('édit', [0xff, 0]);
    await page.waitForSelector('text=carriage returns or unprintable bytes');
    equal(await texts(page.locator('.value ~ .actions button')), ['Delete']);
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
  const revert = async (revision, button = 'Revert this change') => {
    const version = page.locator(`.history li:has(strong:text-is("Revision ${revision}"))`);
    await version.locator('details').evaluate(details => { details.open = true; });
    await version.locator(`button:text-is("${button}")`).click();
  };
  const write = async value => (await put('édit', value)).header.revision;
  await test('a revert of a deletion restores the exact bytes', async () => {
    await revert((await call('pawl/history/changes', {key})).changes[0].revision);
    await press('Revert');
    await closed();
    equal((await stored()).value, encode([0xff, 0]));
  });
  await test('a revert to an older revision shows the difference first', async () => {
    const good = await write('a\ngood');
    await write('a\nbad');
    await write('a\nworse');
    await page.waitForSelector('.value:has-text("worse")');
    await revert(good, 'Revert to this revision');
    equal(await texts(page.locator('dialog del, dialog ins')), ['- worse', '+ good']);
    await press('Revert');
    await closed();
    equal((await stored()).value, encode('a\ngood'));
  });
  await test('a key that has changed meanwhile is not reverted', async () => {
    await write('one');
    await revert(await write('two'));
    await write('three');
    await shows('three');
    await press('Revert');
    await isRejected('changed since you opened it');
    equal((await stored()).value, encode('three'));
  });
  await test('Delete is red, and far from other buttons', async () => {
    await checkDangerous(page);
    await open('Delete');
    await checkDangerous(page).finally(() => press('Cancel'));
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
      await untilTrue('a key in the queue', async () =>
        (await call('kv/range', {key: encode(`backup/${leases[i]}`)})).count === '1');
    }
    const {kvs} = await call('kv/range', {key: encode(`backup/${leases[0]}`)});
    await goTo(page, '#/locks');
    const lock = page.locator('[data-lock=backup]');
    await lock.locator('.waiters:text-is("2")').waitFor();
    await lock.locator('.opener').click();
    await countIs(page, '.queue .waits', 2);
    const names = leases.map(id => `lease ${id.padStart(16, '0')}`);
    equal(await lock.locator('.holder a').innerText(), names[0]);
    equal(await lock.locator('.token').innerText(), kvs[0].create_revision);
    equal(await texts(page.locator('.queue .waits a')), names.slice(1));
    await call('lease/revoke', {ID: BigInt(`0x${leases[0]}`).toString()});
    await untilTrue('the next holder', async () =>
      await lock.locator('.holder a').innerText() === names[1]);
  });
  await test('the filter finds a lock by the key or the lease of a holder or a waiter, and survives Back', async () => {
    for (const {key, lease} of (await call('pawl/lock/inspect', {name: encode('backup')})).keys) {
      for (const filter of [atob(key), lease, BigInt(lease).toString(16).padStart(16, '0')]) {
        await page.fill('#filter', 'nothing');
        await page.waitForSelector('.empty:has-text("No lock matches")');
        await page.fill('#filter', filter);
        await page.waitForSelector('[data-lock=backup]');
      }
    }
    await page.waitForSelector('[data-lock=backup] .holder:has-text("is waiting")');
    await page.fill('#filter', 'back%41é');
    await goTo(page, '#/guards');
    await page.waitForSelector('h2:text-is("Guards")');
    await page.goBack();
    equal(await page.inputValue('[aria-label="Filter locks"]'), 'back%41é');
    await page.fill('#filter', '');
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
      await page.waitForSelector('[data-lock=pool] .kind:has-text("semaphore (3 permits)")');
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
    await countIs(page, 'tbody a', 2);
  });
  waiting.abort();
}

async function testManyLocks(page) {
  const {ID} = await call('lease/grant', {TTL: '3600'});
  const add = async (first, end) => {
    for (let from = first; from < end; from += 100) {
      await call('kv/txn', {success: Array.from({length: 100}, (_, i) => ({request_put: {
        key: encode(`shard-${String(from + i).padStart(4, '0')}/${BigInt(ID).toString(16)}`),
        value: encode(`host-${from + i}.`), lease: ID}}))});
    }
  };
  const names = () => texts(page.locator('[data-lock] .opener'));
  await test('a thousand locks are shown in pages, without a request for each', async () => {
    await add(0, 1000);
    await goTo(page, '#/locks/shard');
    await page.waitForSelector('.pages:has-text("1–50 of 1,000 locks")');
    const requests = [], note = request => // a queue of another name is searched for the filter
      request.postDataJSON().name === encode('backup') || requests.push(request.url().split('/v3/')[1]);
    page.on('request', note);
    await page.click('button:text-is("Next")');
    equal((await names()).slice(0, 2), ['shard-0050', 'shard-0051']);
    await untilTrue('two reads', () => requests.filter(path => path === 'pawl/lock/list').length >= 2);
    page.off('request', note);
    equal(requests.filter(path => /inspect|timetolive/.test(path)), []);
  });
  await test('Break is red, and far from other buttons', () => checkDangerous(page));
  await test('the filter finds a part of a name or of a holder, and keeps the focus', async () => {
    await page.fill('#filter', '');
    await page.keyboard.type('RD-0999');
    equal(await names(), ['shard-0999']);
    await page.fill('#filter', 'host-77.');
    equal(await names(), ['shard-0077']);
    await page.fill('#filter', 'nothing');
    await page.waitForSelector('.empty:has-text("No lock matches")');
  });
  await test('locks are sorted by their waiters', async () => {
    const {ID: lease} = await call('lease/grant', {TTL: '600'});
    await put(`shard-0700/${BigInt(lease).toString(16)}`, '', lease);
    await page.fill('#filter', 'shard');
    await page.click('thead button:text-is("Waiting")');
    await untilTrue('the lock with a waiter is first', async () => (await names())[0] === 'shard-0700');
  });
  await test('a lock beyond those that are read is found by the start of its name', async () => {
    await add(1000, 2100);
    await page.waitForSelector('.note:has-text("first 2,000 locks")');
    await page.fill('#filter', 'shard-2099');
    await page.waitForSelector('[data-lock="shard-2099"]');
  });
  await call('lease/revoke', {ID});
}

async function testAccess(page) {
  await test('a guard is shown with a link to its lock', async () => {
    await goTo(page, '#/guards');
    await page.waitForSelector('.empty:has-text("no guarded prefixes")');
    await call('pawl/guard/add', {prefix: encode('archive/'), lock: encode('backup')});
    await page.click('tr:has-text("archive/") a');
    await page.waitForSelector('[data-lock=backup]');
    equal(await page.inputValue('#filter'), 'backup');
  });
  await test('users are shown with each kind of permission, and that authentication is off', async () => {
    await call('auth/role/add', {name: 'ops'});
    for (const [permType, key, end] of [['READ', '\0', '\0'], ['WRITE', 'a', ''], ['READWRITE', 'b', 'f'], ['READ', 'x', '\0']]) {
      await call('auth/role/grant', {name: 'ops', perm: {permType, key: encode(key), range_end: encode(end)}});
    }
    await call('auth/user/add', {name: 'ann', options: {no_password: true}});
    await call('auth/user/grant', {user: 'ann', role: 'ops'});
    await goTo(page, '#/users');
    await page.waitForSelector('.note:has-text("Authentication is disabled")');
    equal(await texts(page.locator('[data-label=Permissions] p')), ['read all keys', 'write the key a',
      'read and write keys from b up to, but not including, f', 'read all keys starting at x']);
  });
}

async function testAlarm(page) {
  await test('an alarm is shown with what to do, as long as it is active', async () => {
    const {members: [{ID, name}]} = await call('cluster/member/list', {});
    const alarm = {memberID: ID, alarm: 'NOSPACE'};
    await call('maintenance/alarm', {...alarm, action: 'ACTIVATE'});
    await page.waitForSelector(`.problem:has-text("alarm is active for ${name}"):has-text("alarm disarm")`);
    await call('maintenance/alarm', {...alarm, action: 'DEACTIVATE'});
    await page.waitForSelector('.problem', {state: 'detached'});
  });
}

async function testNarrow(page) {
  await test('nothing is wider than a phone', async () => {
    await page.setViewportSize({width: 320, height: 740});
    for (const view of ['cluster', 'keys', 'keys/app/config', 'locks', 'leases', 'guards', 'users']) {
      await goTo(page, `#/${view}`);
      await page.waitForSelector(`nav [aria-current][href="#/${view.split('/')[0]}"]`);
      await page.waitForSelector('main :is(tbody tr, .tree li, .value):visible');
      check(view, await page.locator('html, nav').evaluateAll(all =>
        all.every(({scrollWidth, clientWidth}) => scrollWidth <= clientWidth)), 'no overflow');
    }
    await page.setViewportSize({width: 1200, height: 800});
  });
}

async function testFailure(page) {
  await test('another member that is killed is shown with its links', async () => {
    await goTo(page, '#/cluster');
    killMember('n2');
    await page.waitForSelector('.problem:has-text("n2 is not responding")');
    await page.waitForSelector('.problem:has-text("cannot tolerate another failure")');
    await page.waitForSelector('.leader:not([data-member=n2])');
    await page.waitForSelector('.verdict.bad:has-text("needs attention")');
    await countIs(page, '.link.broken[data-link*=n2]', 2);
    await countIs(page, '.link.working', 1);
    await goTo(page, '#/keys/app/config');
    await page.waitForSelector('.value:has-text("new")');
    await page.waitForSelector('#unchecked', {state: 'hidden'});
  });
  await test('a lost quorum is the first problem, and makes every view old', async () => {
    killMember('n3');
    await page.waitForSelector('.problem:first-child:has-text("quorum") ~ .problem:last-child a');
    await page.waitForSelector('#unchecked:visible');
    await goTo(page, '#/cluster');
    await page.waitForSelector('.verdict.bad:has-text("No quorum")');
    await page.waitForSelector('.problem:last-child:has-text("No other member responds to this one")');
    equal(await page.isVisible('#unchecked'), true);
  });
  await test('without its own member, the page knows nothing of the others, and links to them', async () => {
    killMember('n1');
    await page.waitForSelector('.verdict.bad:has-text("This page cannot read from its member")');
    equal(await texts(page.locator('.members .role')), ['no response', 'unknown', 'unknown']);
    equal(await page.locator('.problem a').evaluateAll(links => links.map(({href}) => href)),
          addresses.slice(1).map(address => `http://${address}/ui/#/cluster`));
  });
}

runTests(async openPage => {
  await untilTrue('the cluster works', () => findLeader().catch(() => false));
  const page = await openPage();
  await testCluster(page);
  await testKeys(page);
  await testWriting(page);
  await testLocks(page);
  await testManyLocks(page);
  await testAccess(page);
  await testAlarm(page);
  await testNarrow(page);
  await testFailure(page);
});
