// main.js - chooses the view by the URL, and shows the health of the cluster above it.

import {showGuards, showUsers} from './access.js';
import {adviseOtherMembers, hasPassword, onUserNeeded, signIn, user} from './api.js';
import {clusterView, readCluster} from './cluster.js';
import {perFrame, update, updateTimes} from './dom.js';
import {hideDialog, restoreDialog} from './edit.js';
import {drawHealth, findHealth} from './health.js';
import {showKeys} from './keys.js';
import {showLeases, showLocks} from './locks.js';

const view = document.getElementById('view');
const health = document.getElementById('health');
const summary = document.getElementById('summary');
const form = document.getElementById('sign-in');
const error = document.getElementById('sign-in-error');
const signOut = document.getElementById('sign-out');
let current = {name: '', stop: new AbortController()};

// Each view is a function (element, path, signal). It keeps the element up to date until the
// signal aborts it.
const views = {
  cluster: element => update(element, clusterView()),
  keys: showKeys,
  locks: showLocks,
  leases: showLeases,
  guards: showGuards,
  users: showUsers,
};

function route() {
  const [, name = 'cluster', path = ''] = location.hash.match(/^#\/(\w+)\/?(.*)$/s) ?? [];
  const isFirst = current.name === '';
  current.stop.abort();
  current = {name: Object.hasOwn(views, name) ? name : 'cluster', stop: new AbortController()};
  for (const link of document.querySelectorAll('nav a')) {
    if (link.hash === `#/${current.name}`) {
      link.setAttribute('aria-current', 'page');
      document.title = `${link.textContent} – pawl`;
    } else {
      link.removeAttribute('aria-current');
    }
  }
  view.replaceChildren();
  views[current.name](view, path, current.stop.signal);
  drawCluster();
  if (!isFirst) {
    moveFocus();
  }
}

// The focus moves to the selected key, so that Tab goes to the next key. Without a selected
// key, it moves to the new view.
function moveFocus() {
  const selected = view.querySelector('a[aria-current]');
  if (selected?.offsetParent) { // it is visible
    selected.focus({preventScroll: true});
  } else {
    view.focus({preventScroll: true});
    window.scrollTo(0, 0);
  }
}

function drawCluster() {
  const found = findHealth();
  summary.className = `badge ${found.level}`;
  update(summary, found.word);
  update(health, drawHealth(found, current.name === 'cluster'));
  updateTimes();
  if (current.name === 'cluster') {
    views.cluster(view);
  }
}

function showForm(isShown) {
  form.hidden = !isShown;
  view.hidden = health.hidden = summary.hidden = isShown;
  signOut.hidden = isShown || user === undefined;
  signOut.textContent = hasPassword() ? `Sign out ${user}` : `${user} · Switch user`;
  error.textContent = '';
}

const askForUser = () => new Promise(resolve => {
  const previous = user;
  hideDialog(); // it would block the form
  showForm(true);
  form.elements.name.focus();
  form.onsubmit = async event => {
    event.preventDefault();
    try {
      await signIn(form.elements.name.value, form.elements.password.value);
    } catch (failure) {
      if (failure.name !== 'AUTH_NOT_ENABLED') {
        const advice = failure.name !== 'AUTH_FAILED' && adviseOtherMembers();
        error.textContent = advice ? `${failure.message}. ${advice}` : failure.message;
        return;
      }
    }
    form.elements.password.value = '';
    showForm(false);
    if (user !== previous) {
      route(); // the view depends on the user's permissions
    }
    restoreDialog(previous === undefined || user === previous); // it may show what only that user may read
    resolve();
  };
});
onUserNeeded(askForUser);
// The user of a certificate cannot sign out, but can sign in with a password, which has
// precedence.
signOut.onclick = () => hasPassword() ? location.reload() : askForUser();
showForm(false);

// The target of this link is not a view, so it must not get into the URL.
document.querySelector('.skip').onclick = event => {
  event.preventDefault();
  view.focus();
};
window.addEventListener('hashchange', route);
route();
readCluster(perFrame(drawCluster));
