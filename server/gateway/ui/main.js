// main.js - chooses the view by the URL, and shows the health of the cluster above it.

import {showGuards, showUsers} from './access.js';
import {clusterView, readCluster} from './cluster.js';
import {perFrame, update, updateTimes} from './dom.js';
import {hideDialog, restoreDialog} from './edit.js';
import {drawHealth, findHealth} from './health.js';
import {showKeys} from './keys.js';
import {showLeases, showLocks} from './locks.js';
import {adviseOtherMembers, hasPassword, onUserNeeded, signIn, signOut, user} from './login.js';
import {onProgress, refresh} from './poll.js';
import {keyOf, textOf} from './text.js';

const view = document.getElementById('view');
const health = document.getElementById('health');
const summary = document.getElementById('summary');
const form = document.getElementById('sign-in');
const error = document.getElementById('sign-in-error');
const cancel = document.getElementById('sign-in-cancel');
const userButton = document.getElementById('sign-out');
let current = {name: '', stop: new AbortController()};

// Each view is a function (element, path, signal). It keeps the element up to date until the
// signal aborts it. It may return {setPath}, and is then kept if only the path changes.
const views = {
  cluster: element => update(element, clusterView()),
  keys: showKeys,
  locks: showLocks,
  leases: showLeases,
  guards: showGuards,
  users: showUsers,
};

function route(keepsView = false) {
  const [, wanted = 'cluster', path = ''] = location.hash.match(/^#\/(\w+)\/?(.*)$/s) ?? [];
  const name = Object.hasOwn(views, wanted) ? wanted : 'cluster', isFirst = current.name === '';
  for (const link of document.querySelectorAll('nav a')) {
    if (link.hash === `#/${name}`) {
      link.setAttribute('aria-current', 'page');
      document.title = [textOf(keyOf(path)), link.textContent, `pawl at ${location.host}`].filter(Boolean).join(' – ');
    } else {
      link.removeAttribute('aria-current');
    }
  }
  if (keepsView && name === current.name && current.setPath) {
    current.setPath(path);
  } else {
    current.stop.abort();
    current = {name, stop: new AbortController()};
    view.replaceChildren();
    current.setPath = views[name](view, path, current.stop.signal)?.setPath;
  }
  drawCluster();
  if (!isFirst) {
    moveFocus();
  }
}

// The path names a key or a lock, which the next user may not be allowed to know.
const dropPath = () => history.replaceState(null, '', `#/${current.name}`);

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
  userButton.hidden = isShown || user === undefined;
  userButton.textContent = userButton.hidden ? '' : hasPassword() ? `Sign out ${user}` : `${user} · Switch user`;
  error.textContent = '';
  form.reset();
}

let asking; // while the form is shown: resolves when it is closed

function askForUser(reason = 'Authentication is enabled on this cluster.', mayCancel = false) {
  if (!asking) {
    document.getElementById('sign-in-reason').textContent = `${reason} Your permissions determine what you can see.`;
    cancel.hidden = !mayCancel;
    asking = new Promise(openForm);
  }
  return asking;
}

function openForm(resolve) {
  const previous = user, hadPassword = hasPassword();
  const close = () => {
    asking = undefined;
    showForm(false);
    if (user !== previous) {
      if (hadPassword) {
        dropPath();
      }
      route(); // the view depends on the user's permissions
    }
    restoreDialog(previous === undefined || user === previous); // it may show what only that user may read
    refresh();
    resolve();
  };
  hideDialog(); // it would block the form
  showForm(true);
  form.elements.name.focus();
  cancel.onclick = close;
  form.onsubmit = async event => {
    event.preventDefault();
    cancel.disabled = true; // the login would take effect all the same
    const failure = await signIn(form.elements.name.value, form.elements.password.value).catch(failure => failure);
    cancel.disabled = false;
    if (failure && failure.name !== 'AUTH_NOT_ENABLED') {
      const advice = failure.name !== 'AUTH_FAILED' && adviseOtherMembers();
      error.textContent = advice ? `${failure.message}. ${advice}` : failure.message;
    } else {
      close();
    }
  };
}

// This needs no request, so it works while the member hangs.
function leave() {
  signOut();
  dropPath();
  route();
  showForm(false);
  if (user === undefined) {
    askForUser('You have signed out of this tab.');
  }
}

onUserNeeded(askForUser);
// The user of a certificate cannot sign out, but can sign in with a password, which has
// precedence.
userButton.onclick = () => hasPassword() ? leave() : askForUser(`Your certificate names the user ${user}.`, true);
showForm(false);
onProgress(isChecked => { document.getElementById('unchecked').hidden = isChecked; });

// The target of this link is not a view, so it must not get into the URL.
document.querySelector('.skip').onclick = event => {
  event.preventDefault();
  view.focus();
};
window.addEventListener('hashchange', () => route(true));
route();
readCluster(perFrame(drawCluster));
