// test_writes.js - a write of the web UI does what its dialog shows, also to leases and locks.
//
// CLUSTER is a directory of scripts/cluster.bash with n1, n2 and n3, which run with --ui-write.
'use strict';
const {beginEdit, call, check, countIs, ctl, directory, encode, equal, goTo, put, restore, runTests, shows, test, texts,
       untilAllServe, urlOf, whilePaused} = require('./suite.js');

const grant = async ID => (await call('lease/grant', {TTL: '600', ID})).ID;
const idOf = lease => BigInt(lease).toString(16).padStart(16, '0');
const write = async (key, value, lease) => (await put(key, value, lease)).header.revision;
const remove = async key => (await call('kv/deleterange', {key: encode(key)})).header.revision;
const pairOf = async key => (await call('kv/range', {key: encode(key)})).kvs?.[0];
const stored = key => pairOf(key).then(pair => pair && [atob(pair.value), pair.lease]);

const press = (page, name) => page.click(`dialog button:text-is("${name}")`);
const closed = page => page.waitForSelector('dialog', {state: 'detached'});
const says = (page, text) => page.waitForSelector(`dialog .failure:has-text("${text}")`);
const notes = page => texts(page.locator('dialog .note'));
const changed = (page, part) => page.locator(`dialog ${part} :is(del, ins)`).allTextContents();

// Returns the open entry of the history for a revision.
async function openRevision(page, key, revision) {
  await goTo(page, `#/keys/${key}`);
  const entry = page.locator(`.history li:has(strong:text-is("Revision ${revision}"))`);
  await entry.locator('details').evaluate(details => { details.open = true; });
  await entry.locator('details > summary + *').waitFor();
  return entry;
}

const beginRevert = async (page, key, revision) => (await openRevision(page, key, revision)).locator('button:has-text("Revert")').click();

async function beginCreate(page, key, value) {
  await page.click('button:text-is("New key")');
  await page.fill('dialog input', key);
  await page.fill('dialog textarea', value);
}

// Each test begins without a dialog, even if the previous one has failed.
const testOn = (page, name, run) => test(name, () => run().finally(() => page.evaluate(() => document.querySelector('dialog')?.remove())));

async function testLockKeys(page) {
  await testOn(page, 'the key of a lock or an election has no button that writes, also after its release', async () => {
    for (const [method, lease] of [['lock/lock', await grant()], ['election/campaign', await grant('-255')]]) {
      const name = method.split('/')[0], key = `${name}/${BigInt(lease).toString(16)}`;
      const {header} = await call(method, {name: encode(name), lease, value: encode('host')});
      await goTo(page, `#/keys/${key}`);
      await page.waitForSelector(`.detail h2:text-is("${key}") ~ .value`);
      equal(await texts(page.locator('.detail .actions button')), []);
      await page.click('.detail a:text-is("a lock or an election")');
      await page.waitForSelector(`tbody tr:only-child[data-lock=${name}]`);
      for (const revision of [await remove(key), header.revision]) {
        equal(await (await openRevision(page, key, revision)).locator('button').count(), 0);
      }
    }
  });
  await testOn(page, 'a key that only looks like a lock key can be edited, until it becomes one', async () => {
    const lease = await grant(), key = `plain/${BigInt(lease).toString(16)}`;
    await put(key, 'first', await grant());
    const before = await write(key, 'second');
    await beginEdit(page, key, 'draft');
    await remove(key);
    await put(key, 'holder', lease);
    await press(page, 'Save');
    await says(page, 'Nothing was written');
    equal(await texts(page.locator('dialog button')), ['Cancel', 'Save']);
    await press(page, 'Cancel');
    await shows(page, 'holder');
    await page.waitForSelector('.history li:nth-child(4)');
    equal(await (await openRevision(page, key, before)).locator('button').count(), 0);
  });
}

async function testLeases(page) {
  const [a, b, none, deleted] = [await grant(), await grant(), undefined, Symbol()];
  const cases = [ // the lease at first and in the end, that after the later change, and what the dialog says
    ['a permanent key stays so', none, none, []],
    ['a key that was permanent loses its lease', none, b, [`The key loses its lease ${idOf(b)}, and becomes permanent.`]],
    ['a deleted permanent key is permanent again', none, deleted, []],
    ['a key keeps its only lease', a, a, [`The key keeps its lease ${idOf(a)}, and is deleted when that lease ends.`]],
  ];
  for (const [i, [name, first, later, note]] of cases.entries()) {
    await testOn(page, `with Revert, Overwrite and pawlctl revert, ${name}`, async () => {
      const key = `leased${i}`, change = () => later === deleted ? remove(key) : write(key, 'bad', later);
      const good = await write(key, 'good', first);
      await beginRevert(page, key, await change());
      equal(await notes(page), note);
      await press(page, 'Revert');
      await closed(page);
      equal(await stored(key), ['good', first]);

      await change();
      ctl(`revert ${key} --to ${good}`);
      equal(await stored(key), ['good', first]);

      await put(key, 'opened', first);
      await shows(page, 'opened');
      await beginEdit(page, key, 'mine');
      await change();
      await press(page, 'Save');
      await says(page, 'has changed');
      equal(await notes(page), note);
      await press(page, later === deleted ? 'Create' : 'Overwrite');
      await closed(page);
      equal(await stored(key), ['mine', first]);
    });
  }
  for (const [i, [name, later]] of [['is permanent', none], ['has another lease', b], ['is deleted', deleted]].entries()) {
    await testOn(page, `a value with a lease cannot be restored or saved once its key ${name}`, async () => {
      const key = `ended${i}`, loss = `no longer has its lease ${idOf(a)}`;
      await put(key, 'opened', a);
      await beginEdit(page, key, 'mine');
      const revision = await (later === deleted ? remove(key) : write(key, 'theirs', later));
      await press(page, 'Save');
      await says(page, loss);
      equal([await notes(page), await texts(page.locator('dialog button'))], [[], ['Cancel', 'Save']]);
      await press(page, 'Cancel');
      const entry = await openRevision(page, key, revision);
      await entry.locator(`.actions:has-text("${loss}")`).waitFor();
      equal([await entry.locator('button').count(), await stored(key)], [0, later === deleted ? undefined : ['theirs', later]]);
    });
  }
  await testOn(page, 'a change of only the lease can be reverted only if the key was permanent', async () => {
    await put('same', 'value');
    await beginRevert(page, 'same', await write('same', 'value', a));
    await page.waitForSelector('dialog :text("Only the lease differs.")');
    await press(page, 'Revert');
    await closed(page);
    equal(await stored('same'), ['value', undefined]);
    await put('same', 'value', a);
    for (const lease of [b, none]) {
      equal(await (await openRevision(page, 'same', await write('same', 'value', lease))).locator('button').count(), 0);
    }
  });
  await testOn(page, 'Delete promises a revert only for a permanent key', async () => {
    for (const [lease, text] of [[none, 'You can restore the key'], [a, 'cannot be reverted']]) {
      await put('doomed', text, lease);
      await goTo(page, '#/keys/doomed');
      await shows(page, text);
      await page.click('.detail button:text-is("Delete")');
      await page.waitForSelector(`dialog p:has-text("${text}")`);
      await press(page, 'Cancel');
    }
  });
  await testOn(page, 'an old key with a lease can be edited, and opening it writes nothing', async () => {
    const revision = await write('old', 'value', a);
    ctl(`compaction ${await write('other', 'value')}`);
    await Promise.all([page.waitForResponse('**/kv/txn'), beginEdit(page, 'old', 'mine')]);
    equal((await pairOf('old')).mod_revision, revision);
    await press(page, 'Save');
    await closed(page);
    equal(await stored('old'), ['mine', a]);
  });
}

async function testConflicts(page) {
  await testOn(page, 'a second conflict says so, and shows the second change', async () => {
    const lines = Array.from({length: 40}, (_, i) => `line ${i + 1}\n`), first = lines.with(10, 'eleven\n');
    await put('twice', lines.join(''));
    await beginEdit(page, 'twice', 'draft');
    await put('twice', first.join(''));
    await press(page, 'Save');
    await says(page, 'has changed since you opened it');
    equal(await page.evaluate(() => document.activeElement.localName), 'textarea');
    await put('twice', first.with(30, 'thirty-one\n').join(''));
    await press(page, 'Overwrite');
    await says(page, 'has changed again');
    equal(await changed(page, '.conflict'), ['- line 31', '+ thirty-one']);
  });
  await testOn(page, 'Revert and a conflict show the changed field of a long line, without scrolling', async () => {
    const json = change => JSON.stringify({...Object.fromEntries(Array.from({length: 80}, (_, i) => [`field${i}`, i])), ...change});
    await put('json', json());
    await beginRevert(page, 'json', await write('json', json({field60: 'é'})));
    equal(await changed(page, ''), ['- "field60":"é",', '+ "field60":60,']);
    await put('json', json({field60: 'é', field70: 0}));
    await press(page, 'Revert');
    await says(page, 'has changed');
    equal(await changed(page, '.conflict'), ['- "field70":70,', '+ "field70":0,']);
    check(await page.locator('.conflict ins').evaluate(row => row.getBoundingClientRect().bottom < row.parentNode.getBoundingClientRect().bottom));
  });
  await testOn(page, 'a revert of a deletion conflicts with a later put and delete, and cannot be repeated', async () => {
    await put('deleted', 'old');
    await beginRevert(page, 'deleted', await remove('deleted'));
    await put('deleted', 'new');
    const revision = await remove('deleted');
    await page.waitForSelector('dialog .primary:enabled');
    await page.evaluate(() => { // a button that is enabled after a delay would now be enabled at once
      const {setTimeout} = window;
      window.setTimeout = (run, ms) => setTimeout(run, ms === 500 ? 0 : ms);
    });
    await press(page, 'Revert');
    await page.waitForSelector(`.conflict:has-text("deleted again at revision ${revision}")`);
    await page.waitForResponse('**/member/list');
    equal([await stored('deleted'), await page.isDisabled('dialog .primary')], [undefined, true]);
    await page.reload();
  });
  await testOn(page, 'a revert of a deletion that has been compacted says so', async () => {
    await put('compacted', 'old');
    await beginRevert(page, 'compacted', await remove('compacted'));
    ctl(`compaction ${await write('other', 'value')}`);
    await press(page, 'Revert');
    await says(page, 'history has been compacted');
  });
  await testOn(page, 'a key that was changed and changed back is not said to differ', async () => {
    await put('back', 'old');
    await beginEdit(page, 'back', 'mine');
    await put('back', 'theirs');
    const revision = await write('back', 'old');
    await press(page, 'Save');
    await says(page, 'with the same value');
    equal(await page.textContent('.conflict'), `It is now at revision ${revision}.`);
  });
  await testOn(page, 'a changed line has a mark for its trailing space', async () => {
    await put('blank', 'host: a\nport: 1 \n');
    const entry = await openRevision(page, 'blank', await write('blank', 'host: a \nport: 1 \n'));
    equal([await entry.locator('.blanks').allTextContents(), await entry.locator('ins').textContent()], [[' '], '+ host: a ']);
    check(await entry.locator('ins .blanks').isVisible());
  });
  await testOn(page, 'a change between the check and the write is a conflict', async () => {
    await put('raced', 'old');
    await beginEdit(page, 'raced', 'mine');
    await page.route('**/kv/txn', route => put('raced', 'theirs').then(() => route.continue()), {times: 1});
    await press(page, 'Save');
    await says(page, 'Nothing was written');
    equal(await changed(page, '.conflict'), ['- old', '+ theirs']);
  });
}

async function testDoubts(page) {
  await testOn(page, 'a Create with an unknown outcome vouches only for its own key', async () => {
    await put('existing', 'value');
    await beginCreate(page, 'doubtful', 'value');
    await page.route('**/kv/txn', route => route.fetch().then(() => route.abort()), {times: 1});
    await press(page, 'Create');
    await says(page, 'may still be applied later');
    await page.fill('dialog input', 'existing');
    await press(page, 'Create');
    await says(page, 'already exists');
    await page.fill('dialog input', 'doubtful');
    await press(page, 'Create');
    await closed(page);
  });
  await testOn(page, 'no write is sent to a member that hangs, which would apply it later', async () => {
    const writes = [], note = request => request.url().endsWith('/kv/txn') && writes.push(request.url());
    page.on('request', note);
    await beginCreate(page, 'late', 'value');
    await whilePaused('n1', async () => {
      await press(page, 'Create');
      await says(page, 'timed out');
    });
    page.off('request', note);
    equal([writes, await page.textContent('dialog .failure')], [[], 'request timed out. Nothing was written.']);
  });
  await testOn(page, 'Save without a change writes nothing, unless an earlier attempt may still arrive', async () => {
    const revision = await write('unchanged', 'value');
    await beginEdit(page, 'unchanged', 'value');
    await press(page, 'Save');
    await closed(page);
    equal((await pairOf('unchanged')).mod_revision, revision);
    await beginEdit(page, 'unchanged', 'late');
    await page.route('**/kv/txn', route => route.abort(), {times: 1});
    await press(page, 'Save');
    await says(page, 'may still be applied later');
    await page.fill('dialog textarea', 'value');
    await press(page, 'Save');
    await closed(page);
    equal((await pairOf('unchanged')).version, '2');
  });
}

async function testDrafts(page) {
  const questions = [];
  let agrees = false;
  page.on('dialog', question => {
    questions.push(question.type());
    return agrees ? question.accept() : question.dismiss();
  });
  const asks = (act) => Promise.all([page.waitForEvent('dialog'), act()]);
  await testOn(page, 'Escape, Back and a reload ask before they discard a draft', async () => {
    await put('draft', 'old');
    await beginEdit(page, 'draft', 'typed');
    await asks(() => page.keyboard.press('Escape'));
    await asks(() => page.evaluate(() => history.back()));
    await asks(() => page.evaluate(() => location.reload()));
    equal([questions, await page.inputValue('dialog[open] textarea')], [['confirm', 'confirm', 'beforeunload'], 'typed']);
    agrees = true;
    await page.click('dialog textarea');
    await page.keyboard.press('Escape');
    await closed(page);
  });
  await testOn(page, 'a dialog without a draft closes on Escape and on Back, without a question', async () => {
    questions.length = 0;
    for (const act of [() => page.keyboard.press('Escape'), () => page.evaluate(() => history.back())]) {
      await beginEdit(page, 'draft', 'old');
      await act();
      await closed(page);
    }
    equal(questions, []);
  });
  await testOn(page, 'a Revert button with the focus does not get another meaning', async () => {
    await put('moving', '1');
    await (await openRevision(page, 'moving', await write('moving', '2'))).locator('button').focus();
    await put('moving', '3');
    await countIs(page, 'button:text-is("Revert to this revision")', 1);
    equal(await page.locator('button:focus').count(), 0);
  });
}

const testOrphan = page => testOn(page, 'Edit says at once that a restore has orphaned the key’s lease', async () => {
  await put('orphan', 'value', await grant());
  ctl(`snapshot save ${directory}/backup.db`);
  restore(`${directory}/backup.db`);
  await untilAllServe();
  await beginEdit(page, 'orphan', 'value');
  await says(page, 'before a recovery');
  equal([await notes(page), await page.isDisabled('dialog .primary')], [[], true]);
});

runTests(async openPage => {
  await untilAllServe();
  const page = await openPage();
  await page.goto(urlOf('keys'));
  await testLockKeys(page);
  await testLeases(page);
  await testConflicts(page);
  await testDoubts(page);
  await testDrafts(page);
  await testOrphan(page);
});
