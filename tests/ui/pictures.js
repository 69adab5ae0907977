// pictures.js --picture FILE | --screenshots DIR - fills a cluster as a small site would, and
// takes pictures of its web UI: the one in the README, or all views.
//
// CLUSTER is a directory of scripts/cluster.bash with n1, n2 and n3, and with the user root.
'use strict';
const {execFileSync} = require('child_process');
const path = require('path');
const {addresses, call, directory, encode, goTo, killMember, logIn, put, runTests, sleep, test, untilTrue} = require('./suite.js');

const [option, target] = process.argv.slice(2);
const ctl = (...words) => execFileSync(process.env.PAWLCTL, ['--endpoints', addresses.join(), ...words], {stdio: 'pipe'});
const grant = async () => (await call('lease/grant', {TTL: '600'})).ID;

async function join(name, owner, mode) {
  await call('pawl/lock/acquire',
    {name: encode(name), value: encode(owner), lease: await grant(), queue_only: true, ...mode});
}

async function fill() {
  await logIn('root', 'root');
  const config = {listen: ':8443', workers: 4, timeout: '30s', log: {level: 'info', format: 'json'},
                  database: {host: 'db.internal', port: 5432, pool: 20}, cache: true};
  for (const change of [{}, {cache: false}, {workers: 16, timeout: '5s'}]) {
    await put('/app/config', JSON.stringify(Object.assign(config, change)));
  }
  for (const name of ['checkout', 'dark-mode', 'search']) {
    await put(`/app/features/${name}`, 'on');
  }
  for (let i = 1; i <= 6; i++) {
    await put(`/services/web/web-${i}`, `10.0.1.${i}:8443`, await grant());
  }
  for (let i = 1; i <= 3; i++) {
    await join('postgres/primary', `db-${i}`, {campaign: true});
    await join('deploy', `ci-runner-${i}, pid ${4100 + 37 * i}`);
    await join('exports', `worker-${i}, pid ${900 + 53 * i}`, {permits: 4});
  }
  for (let i = 10; i < 70; i++) {
    await join(`shards/${i}`, `worker-${i % 7 + 1}, pid ${900 + 53 * (i % 7 + 1)}`);
  }
  await call('pawl/guard/add', {prefix: encode('/releases/'), lock: encode('deploy')});
  await call('pawl/guard/add', {prefix: encode('/postgres/'), lock: encode('postgres/primary')});
  ctl('snapshot', 'save', `${directory}/backup.db`);
}

// Clients write to all members, so that the web UI has rates to show.
async function writeForever(address) {
  for (let i = 0; ; i++) {
    await call('kv/put', {key: encode(`/jobs/${address.at(-1)}${i % 500}`), value: encode('done')}, address);
    await sleep(30);
  }
}

async function signIn(page) {
  await page.fill('[name=name]', 'root');
  await page.fill('[name=password]', 'root');
  await page.keyboard.press('Enter');
  await page.waitForSelector('.verdict.good');
  await page.waitForSelector('[data-tile="Last backup"] time');
  await untilTrue('all links and rates', async () => await page.locator('.link.working').count() === 3 &&
    await page.locator('[data-label="Disk latency"]:has-text("ms")').count() === 3);
  await page.evaluate(() => document.activeElement.blur());
}

async function takeAll(page, name) {
  const take = (view, fullPage) => page.screenshot({path: path.join(target, `${name}-${view}.png`), fullPage});
  await page.waitForSelector('#sign-in:visible');
  await take('sign-in');
  await signIn(page);
  await take('cluster', true);
  for (const view of ['keys', 'leases', 'guards', 'users', 'locks']) {
    await goTo(page, `#/${view}`);
    await page.waitForSelector(`nav [aria-current][href="#/${view}"]`);
    await page.waitForSelector('main tbody tr, main .tree li');
    if (view === 'locks') {
      await page.click('[data-lock=exports] .opener');
      await page.waitForSelector('.queue');
    }
    await take(view);
  }
  await goTo(page, '#/keys//app/config');
  await page.check('#format');
  await page.waitForSelector('.difference + .hint');
  await take('key', true);
  for (const button of ['Revert this change', 'Delete']) {
    await page.click(`main button:text-is("${button}")`);
    await take(button.split(' ')[0].toLowerCase());
    await page.keyboard.press('Escape');
  }
  await page.click('main button:text-is("Edit")');
  const {kvs: [{value}]} = await call('kv/range', {key: encode('/app/config')});
  await put('/app/config', atob(value).replace('16', '32'), await grant());
  await page.click('dialog button:text-is("Save")');
  await page.waitForSelector('dialog button:text-is("Overwrite"):enabled');
  await take('conflict');
  await page.click('dialog button:text-is("Cancel")');
  await put('/app/config', atob(value));
  await goTo(page, '#/cluster');
}

runTests(async openPage => {
  await fill();
  addresses.forEach(address => writeForever(address).catch(() => {})); // it ends with the member
  const open = async options => {
    const page = await openPage({locale: 'en-GB', ...options});
    await page.goto(`http://${addresses[1]}/`);
    return page;
  };
  if (option === '--picture') {
    await test(`the picture of a healthy cluster is in ${target}`, async () => {
      const page = await open({viewport: {width: 1120, height: 600}, deviceScaleFactor: 1.5});
      await signIn(page);
      await page.screenshot({path: target, fullPage: true});
    });
    return;
  }
  await test(`the screenshots are in ${target}`, async () => {
    const pages = new Map();
    for (const colorScheme of ['light', 'dark']) {
      for (const [size, width] of [['wide', 1200], ['narrow', 390]]) {
        const name = `${size}-${colorScheme}`;
        pages.set(name, await open({colorScheme, viewport: {width, height: 800}}));
        await takeAll(pages.get(name), name);
      }
    }
    killMember('n3');
    for (const [name, page] of pages) {
      await untilTrue('two broken links', async () => await page.locator('.link.broken').count() === 2);
      await page.screenshot({path: path.join(target, `${name}-failure.png`), fullPage: true});
    }
    killMember('n2');
    for (const [name, page] of pages) {
      await page.waitForSelector('#summary:text-is("Disconnected")');
      await page.screenshot({path: path.join(target, `${name}-disconnected.png`)});
    }
  });
});
