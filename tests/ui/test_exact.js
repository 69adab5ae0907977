// test_exact.js - the web UI agrees with pawlctl on values, differences, IDs and times, and each item of
// a long list can be reached.
//
// CLUSTER is a directory of scripts/cluster.bash with n1, n2 and n3, which run with --ui-write.
'use strict';
const fs = require('fs');
const {call, check, countIs, ctl, encode, equal, goTo, put, runTests, shows, test, texts, untilAllServe, untilTrue, urlOf,
       withHeld} = require('./suite.js');

const TIME_ZONE = 'America/St_Johns'; // its offset is negative, and has minutes
const VALUE = '.detail .card > .value';

const numbers = n => Array.from({length: n}, (_, i) => i);
const write = async (key, value) => (await put(key, value)).header.revision;
const contents = (page, selector) => page.locator(selector).allTextContents();

async function openKey(page, key) {
  await goTo(page, `#/keys/${key}`);
  await page.waitForSelector(`.detail h2:text-is("${key}") ~ .value`);
}

async function putAll(keys, lease) {
  for (let i = 0; i < keys.length; i += 100) {
    await call('kv/txn', {success: keys.slice(i, i + 100).map(key => ({request_put: {key: encode(key), lease}}))});
  }
}

async function testValues(page) {
  await test('JSON is shown as it is stored, and formatted only on request', async () => {
    await put('json', '{"a":1,"big":12345678901234567890,"é":[]}');
    await put('json', '{"a":2,"big":12345678901234567890,"é":[]}');
    await openKey(page, 'json');
    equal(`${await page.textContent(VALUE)}\n`, ctl('get json --print-value-only'));
    await page.check('#format');
    await countIs(page, '.hint:has-text("formatted JSON, not the stored text")', 2);
    equal(await page.textContent(VALUE), '{\n  "a": 2,\n  "big": 12345678901234567890,\n  "é": []\n}\n');
    equal(await contents(page, 'del, ins'), ['-   "a": 1,', '+   "a": 2,']);
  });
  await test('a byte that cannot be printed is marked, and differs from its escape as text', async () => {
    await put('bytes', Buffer.concat([Buffer.from('\ufeffé\r\\x0d\u0085😀'), Buffer.from([0xff, 0xed, 0xa0, 0x80])]));
    await openKey(page, 'bytes');
    equal(await page.textContent(VALUE), String.raw`\xef\xbb\xbfé\x0d\x0d\xc2\x85😀\xff\xed\xa0\x80`);
    equal(await contents(page, `${VALUE} .escape`), [String.raw`\xef\xbb\xbf`, String.raw`\x0d`, String.raw`\xc2\x85`,
                                                     String.raw`\xff\xed\xa0\x80`]);
  });
  await test('an invisible character is marked, but a value with one can be edited, and an emoji stays whole', async () => {
    const value = 'a\u200bb\u202ec\xadd\xa0e 👩‍💻❤️';
    await put('invisible', value);
    await openKey(page, 'invisible');
    equal(await contents(page, `${VALUE} .escape`), ['\\xe2\\x80\\x8b', '\\xe2\\x80\\xae', '\\xc2\\xad', '\\xc2\\xa0']);
    await page.click('button:text-is("Edit")');
    equal(await page.inputValue('dialog textarea').finally(() => page.keyboard.press('Escape')), value);
    await put('spaced ', '');
    await page.click('.tree a:has-text("spaced") .escape:text-is("\\\\x20")');
    await page.waitForSelector('.detail h2 .escape');
  });
  await test('a final newline is marked, and is not part of the text as a mark', async () => {
    for (const [key, value, marks] of [['open', 'a\nb', 0], ['ended', 'a\nb\n', 1]]) {
      await put(key, value);
      await openKey(page, key);
      equal([await page.textContent(VALUE), await page.locator(`${VALUE} .newline`).count()], [value, marks]);
    }
  });
  await test('the search finds a name as it is stored, and as it is shown', async () => {
    await put('win/C:\\xampp\\php.ini', '');
    for (const text of ['win/C:\\xampp\\php.ini', 'c:\\XAMPP', 'C:\\x5cxampp']) {
      await page.fill('#search', text);
      await page.waitForSelector('.browse [role=status]:has-text("1 match in")').finally(() => page.fill('#search', ''));
    }
  });
  await test('a download keeps the extension of its key', async () => {
    const revision = await write('c.yaml', 'a: 1');
    await openKey(page, 'c.yaml');
    const [download] = await Promise.all([page.waitForEvent('download'), page.click('button:text-is("Download")')]);
    equal(download.suggestedFilename(), `c-${revision}.yaml`);
  });
  await test('a name has the escapes of pawlctl', async () => {
    await put('name\r\n\\x0d é', 'v');
    await page.click('.tree a:has-text("name")');
    await shows(page, 'v');
    const name = await page.textContent('.detail h2');
    check(name, ctl('diff name 1').includes(`+ ${name} = v`), 'the name that pawlctl prints');
  });
  await test('the download has all bytes of a value that is too long to show', async () => {
    const value = Buffer.from(numbers(300000).map(i => i % 1000 === 0 ? i / 1000 % 256 : 97));
    await put('long', value);
    await openKey(page, 'long');
    await page.waitForSelector('.hint:has-text("Only the first 100 kB")');
    const [download] = await Promise.all([page.waitForEvent('download'), page.click('button:text-is("Download")')]);
    check(fs.readFileSync(await download.path()).equals(value));
  });
  await test('a poll does not draw an unchanged value again', async () => {
    await page.waitForSelector('.history');
    await page.evaluate(selector => { document.querySelector(selector).dataset.isOld = true; }, VALUE); // a draw removes it
    for (let i = 0; i < 3; i++) {
      await page.waitForResponse(response => response.request().postDataJSON()?.key === encode('long'));
    }
    equal(await page.locator('[data-is-old]').count(), 1);
  });
  await test('a megabyte of binary data makes few elements, and says what it leaves out', async () => {
    for (const [key, pattern] of [['binary', 'a\0'], ['binary-lines', `${'a\0'.repeat(100)}\n`]]) {
      await put(key, '');
      await put(key, Buffer.alloc(1e6, pattern));
      await openKey(page, key);
      await page.waitForSelector('.hint:has-text("Only the first 10 kB")');
      await page.waitForSelector('.skipped:has-text("last 990 kB"), .note:has-text("leaves out")');
      const escapes = await page.locator('.escape').count();
      check(escapes, escapes < 11000, 'about 5,000 each for the value and the difference');
    }
  });
  await test('a time is that of pawlctl', async () => {
    await openKey(page, 'json');
    const time = await page.getAttribute('.history time', 'title');
    check(time, /-0[23]:30$/.test(time) && ctl('history json --limit 1').includes(time), 'the time that pawlctl prints');
  });
  await test('the history of a key that was created again mentions the compaction, and keeps its kind of comparison', async () => {
    equal(await page.locator('text=compacted').count(), 0);
    await page.selectOption('#base', 'now');
    await put('gone', '');
    await call('kv/deleterange', {key: encode('gone')});
    await withHeld(page, 'kv/range', () => true, async () => { // the page must not see the deletion itself
      await page.waitForRequest(request => request.postDataJSON()?.key === encode('json'));
      await call('kv/deleterange', {key: encode('json')});
      await call('kv/compaction', {revision: await write('whole', '')});
    });
    await page.waitForSelector('.history', {state: 'detached'});
    await put('json', 'again');
    await page.waitForSelector('.history + .hint:has-text("older changes may be missing")');
    equal(await page.inputValue('#base'), 'now');
    await goTo(page, '#/keys/gone');
    await page.waitForSelector('.hint:has-text("Key not found"):has-text("compacted")');
  });
}

async function testDifferences(page) {
  let keys = 0;
  // Opens a new key with two versions. Returns the changed lines that pawlctl prints for them.
  const openChange = async (from, to) => {
    const key = `diff${1000 + keys++}`, revision = await write(key, from);
    await put(key, to);
    await openKey(page, key);
    await page.waitForSelector('.difference');
    return ctl(`diff ${key} ${revision}`).split('\n').slice(2).filter(line => /^[-+]/.test(line))
      .map(line => `${line[0]} ${line.slice(1)}`);
  };
  const agrees = async (from, to) => {
    const wanted = await openChange(from, to);
    equal(await contents(page, 'del, ins'), wanted);
  };
  const lines = n => numbers(n).map(i => `line ${i}\n`);
  const changeEnds = all => all.with(0, 'first\n').with(-1, 'last\n').join('');

  await test('two distant edits are four lines', async () => {
    await agrees(lines(2100).join(''), changeEnds(lines(2100)));
    equal(await page.locator('del, ins').count(), 4);
  });
  await test('a change at the end of a megabyte is shown, also in the Revert dialog', async () => {
    await agrees(lines(100000).join(''), changeEnds(lines(100000)));
    await page.click('button:text-is("Revert this change")');
    const shown = await contents(page, 'dialog :is(del, ins)');
    await page.keyboard.press('Escape');
    equal(shown, ['- first', '+ line 0', '- last', '+ line 99999']);
  });
  await test('a newline at the end is a change', async () => {
    await agrees('a\nb', 'a\nb\n');
    equal(await contents(page, '.difference .skipped'), ['No newline at the end']);
  });
  await test('among several shortest differences, the page chooses that of pawlctl', async () => {
    const text = n => `${n.toString(3).split('').join('\n')}\n`;
    for (let i = 1n; i <= 12n; i++) {
      await agrees(text(7n ** (i + 3n)), text(5n ** (20n - i)));
    }
  });
  await test('from the same number of edits as in pawlctl, the value counts as replaced', async () => {
    for (const [added, isReplaced] of [[2000, false], [2001, true]]) {
      await agrees('kept\n', `kept\n${lines(added).join('')}`);
      equal(await page.isVisible('text=shown as replaced'), isReplaced);
    }
  });
  await test('a difference that is too long says what it leaves out', async () => {
    for (const from of [lines(6000), lines(4500).map(line => line.padStart(110, 'x'))]) {
      const wanted = await openChange(from.join(''), 'other\n'), shown = await contents(page, 'del, ins');
      equal(shown, wanted.slice(0, shown.length));
      await page.waitForSelector(`.note:has-text("leaves out ${(wanted.length - shown.length).toLocaleString('en')} more")`);
    }
  });
  await test('a long line is reduced to its changed parts, which have its number', async () => {
    const items = numbers(20000).map(i => `item${i}`);
    await openChange(`first\n${items}\nlast\n`, `first\n${items.with(15000, 'a,b').with(19000, 'c')}\nlast\n`);
    equal(await page.locator('del, ins').evaluateAll(rows => rows.map(row => `${row.dataset.old ?? row.dataset.new}${row.textContent}`)),
          ['2- item15000,', '2+ a,', '2+ b,', '2- item19000,', '2+ c,']);
    equal(await page.locator('.skipped:has-text("No newline")').count(), 0);
    await openChange('я'.repeat(150000), `${'я'.repeat(150000)}y`);
    equal(await contents(page, 'del, ins'), ['+ y']);
    await openChange(`${items}`, `${items},${items}`); // this has too many edits
    equal((await contents(page, 'del, ins')).slice(0, 3), ['- item19999', '+ item19999,', '+ item0,']);
  });
}

async function testTree(page) {
  await putAll(numbers(1500).map(i => `wide/${1000 + i}`));
  const LINKS = '.tree a[href^="#/keys/wide/"]';
  const position = () => page.evaluate(() => [document.querySelector('.browse').scrollTop, document.activeElement.textContent]);
  const keepsPosition = async name => {
    const link = page.locator(`.browse a:text-is("${name}"):visible`);
    await link.scrollIntoViewIfNeeded();
    const [top] = await position();
    await link.click();
    await page.waitForSelector(`.detail h2:has-text("${name}") ~ .value`);
    check(top, top > 0, 'a scrolled list');
    equal(await position(), [top, name]);
  };

  await test('a link to a late key shows it in the tree', async () => {
    await goTo(page, '#/keys/wide/2400');
    await page.waitForSelector('.tree [aria-current]:text-is("2400")');
    const {y} = await page.locator('.tree [aria-current]').boundingBox();
    check(y, y > 0 && y < page.viewportSize().height, 'on the screen');
  });
  await test('each click on "Show more" shows more keys', async () => {
    for (const n of [1001, 1500]) { // with the selected key
      await page.click('.tree button:text-is("Show more")');
      await countIs(page, LINKS, n);
    }
    equal(await page.locator('.tree button').count(), 0);
  });
  await test('a click on a key keeps the position and the focus of the tree', () => keepsPosition('1700'));
  await test('a search ignores a trailing space, can show more, and keeps its position', async () => {
    await page.fill('#search', 'wide/1 ');
    await countIs(page, '.browse a:visible', 100);
    await page.click('.browse button:text-is("Show more"):visible');
    await countIs(page, '.browse a:visible', 200);
    await keepsPosition('wide/1150');
    await page.fill('#search', '');
    for (const selector of ['.tree [aria-current]', '#search']) {
      const {y} = await page.locator(selector).boundingBox();
      check([selector, y], y > 0 && y < page.viewportSize().height, 'on the screen');
    }
  });
  await test('a failed poll keeps the tree and its position', async () => {
    const before = await position();
    await page.route('**/kv/range', route => route.abort());
    await page.waitForSelector('.tree .failure').finally(() => page.unrouteAll({behavior: 'wait'}));
    await page.waitForSelector('.tree .failure', {state: 'detached'});
    equal(await position(), before);
  });
  await test('the title names the key', async () => check(await page.title(), (await page.title()).startsWith('wide/1150 – Keys')));
}

async function testLeases(page) {
  const ID = String(0x082b201bda8baf8en), id = '082b201bda8baf8e';
  await call('lease/grant', {ID, TTL: '9100'});
  await putAll(numbers(12).map(i => `worker/${i + 10}`), ID);
  for (let i = 0; i < 15; i++) {
    await Promise.all(numbers(100).map(j => call('lease/grant', {ID: String(1 + 100 * i + j), TTL: '3600'})));
  }
  await test('a lease has the ID, the seconds and the keys that pawlctl prints', async () => {
    const secondsLeft = () => Number(ctl(`lease timetolive ${id}`).match(/remaining\((\d+)s/)[1]);
    const before = secondsLeft();
    await goTo(page, '#/keys/worker/10');
    await page.click(`.detail a:text-is("${id}")`);
    const [left, granted] = (await page.textContent('.remaining')).replaceAll(',', '').match(/\d+/g).map(Number);
    check([before, left, granted], before >= left && left >= secondsLeft() && granted === 9100, 'the times of pawlctl');
    equal(await texts(page.locator('tbody th')), ctl('lease list').split('\n').filter(line => line === id));
    await page.click('button:text-is("Show more (2 left)")');
    await countIs(page, 'tbody a', 12);
    equal(await texts(page.locator('tbody a')), ctl(`lease timetolive ${id} --keys`).match(/worker\/\d+/g));
  });
  await test('a poll asks only for the leases on the screen', async () => {
    await page.fill('#filter', '');
    await page.waitForSelector('.pages:has-text("1–50 of 1,501 leases")');
    await page.click('button:text-is("Next")');
    await page.waitForSelector('tbody tr:first-child:has-text("0000000000000033") .remaining');
    const asked = new Set(), note = request => request.url().endsWith('/timetolive') && asked.add(request.postDataJSON().ID);
    await page.waitForRequest('**/lease/leases');
    page.on('request', note);
    await page.waitForRequest('**/lease/leases');
    page.off('request', note);
    equal([...asked].sort((a, b) => a - b), numbers(50).map(i => String(51 + i)));
  });
  await test('a failed poll keeps the list', async () => {
    await page.route('**/lease/leases', route => route.abort());
    await page.waitForSelector('.failure ~ .list .remaining').finally(() => page.unrouteAll({behavior: 'wait'}));
  });
  await test('the decimal ID of a lease finds it', async () => {
    await page.fill('#filter', ID);
    await page.waitForSelector(`tbody tr:only-child:has-text("${id}")`);
  });
  await test('the name of a key finds its lease, and nothing is denied before the search', async () => {
    await withHeld(page, 'kv/range', () => true, async () => {
      await page.fill('#filter', 'KER/21');
      equal(await page.textContent('.list'), 'Searching…');
    });
    await page.waitForSelector(`tbody tr:only-child:has-text("${id}") a:text-is("worker/21")`);
    await page.fill('#filter', 'nothing');
    await page.waitForSelector('.empty:text-is("No lease matches “nothing”.")');
  });
}

async function testSemaphore(page) {
  for (let i = 1; i <= 60; i++) {
    await call('pawl/lock/acquire', {name: encode('pool'), value: encode(`host-${i}.`), lease: String(i), permits: 100});
  }
  const owners = () => ctl('lock-check pool -w table').match(/host-\d+\./g);
  await test('all holders of a semaphore can be seen', async () => {
    await goTo(page, '#/locks');
    await page.click('[data-lock=pool] .opener');
    await page.click('button:text-is("Show more (10 left)")');
    await countIs(page, '.queue button', 60);
    equal(await texts(page.locator('.queue a')), owners());
  });
  await test('the filter prefers the client that it names, and finds a waiter by its owner', async () => {
    for (const [i, owner] of ['worker-10, pid 7', 'worker-1, pid 7000', 'latecomer'].entries()) {
      await call('pawl/lock/acquire', {name: encode('two'), value: encode(owner), lease: String(100 + i), permits: 2, queue_only: true});
    }
    await page.fill('#filter', 'worker-1');
    await page.waitForSelector('[data-lock=two] .holder a:text-is("worker-1, pid 7000")');
    await page.fill('#filter', 'latec');
    await page.waitForSelector('[data-lock=two]:has-text("latecomer is waiting"):not(:has(.danger))');
  });
  await test('a row has Break only for the client that the filter names', async () => {
    const queues = {three: [3, 'other', 'api-1-canary', 'api-1'], canary: [2, 'other', 'api-1-canary'], waits: [0, 'api-1-canary', 'api-1'],
                    word: [2, 'web-api-1', 'ann@api-1, pid 7'], twice: [2, 'ann@api-1, pid 7', 'ann@api-1, pid 8']};
    for (const [name, [permits, ...clients]] of Object.entries(queues)) {
      for (const owner of clients) {
        const {ID: lease} = await call('lease/grant', {TTL: '600'});
        await call('pawl/lock/acquire', {name: encode(name), value: encode(owner), lease, permits, queue_only: true});
      }
    }
    await page.fill('#filter', 'api-1');
    await page.waitForSelector('[data-lock=word] .holder a:text-is("ann@api-1, pid 7")');
    await countIs(page, '[data-lock]', 5);
    equal(await texts(page.locator('[data-lock]:has(.danger) .holder a')), ['api-1', 'ann@api-1, pid 7']);
  });
  await test('the filter finds a lock by a part of its lease ID, in upper case', async () => {
    await call('lease/grant', {TTL: '600', ID: String(0xabcdef012345)});
    await call('lock/lock', {name: encode('hex'), lease: String(0xabcdef012345)});
    await page.fill('#filter', 'ABCDEF01');
    await page.waitForSelector('tbody tr:only-child[data-lock=hex]');
  });
  await test('the filter finds a late holder, and the Break dialog names it', async () => {
    await page.fill('#filter', 'host-57.');
    await page.click('[data-lock=pool]:has-text("host-57.") button:text-is("Break")');
    equal(await page.textContent('dialog strong'), 'host-57.');
    await page.fill('dialog input', 'it hangs');
    await page.click('dialog button:text-is("Break")');
    await untilTrue('only that holder is gone', () => owners().length === 59 && !owners().includes('host-57.'));
  });
}

runTests(async openPage => {
  process.env.TZ = TIME_ZONE;
  await untilAllServe();
  const page = await openPage({timezoneId: TIME_ZONE});
  await page.goto(urlOf('keys'));
  await testValues(page);
  await testDifferences(page);
  await testTree(page);
  await testLeases(page);
  await testSemaphore(page);
});
