// main.js - shows the sign-in form, or the view that the URL names with the health of the cluster above it.

import {showGuards, showUsers} from './access.js';
import {cluster, clusterView, forgetCluster, readCluster} from './cluster.js';
import {update, updateTimes} from './dom.js';
import {dismissDialog, removeDialog} from './edit.js';
import {drawHealth, drawOtherPages, findHealth} from './health.js';
import {forgetKeys, showKeys} from './keys.js';
import {showLeases, showLocks} from './locks.js';
import {hasPassword, needsNoPassword, onRejection, signIn, signOut, user} from './login.js';
import {onProgress, succession} from './poll.js';
import {keyOf, textOf} from './text.js';

const view = document.getElementById('view');
const health = document.getElementById('health');
const summary = document.getElementById('summary');
const unchecked = document.getElementById('unchecked');
const userButton = document.getElementById('sign-out');
const form = document.getElementById('sign-in');
const reason = document.getElementById('sign-in-reason');
const error = document.getElementById('sign-in-error');
const submit = document.getElementById('sign-in-submit');
const cancel = document.getElementById('sign-in-cancel');
const nextView = succession(), nextUser = succession();
let current; // {name, setPath} of the view, while one is shown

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

function setTitle(...parts) {
  document.title = [...parts, `pawl at ${location.host}`].filter(Boolean).join(' – ');
}

// The path names a key or a lock, which the next user may not be allowed to know. Back and a reload return to
// older paths, so drawCluster() also marks each entry of the browser's history with its user.
const dropPath = (name = current.name) => history.replaceState(null, '', `#/${name}`);

function route() {
  const [, wanted = 'cluster', rest = ''] = location.hash.match(/^#\/(\w+)\/?(.*)$/s) ?? [];
  const name = Object.hasOwn(views, wanted) ? wanted : 'cluster';
  const isForeign = user !== undefined && (history.state?.user ?? user) !== user, path = isForeign ? '' : rest;
  if (isForeign) {
    dropPath(name);
  }
  for (const link of document.querySelectorAll('nav a')) {
    if (link.hash === `#/${name}`) {
      link.setAttribute('aria-current', 'page');
      setTitle(textOf(keyOf(path)), link.textContent);
    } else {
      link.removeAttribute('aria-current');
    }
  }
  if (name === current?.name && current.setPath) {
    current.setPath(path);
  } else {
    view.replaceChildren();
    current = {name, setPath: views[name](view, path, nextView())?.setPath};
  }
  drawCluster();
}

// The focus moves to the selected key, so that the arrow keys go on from there. Without a selected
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

// The user of a certificate counts only once authentication is known to be enabled.
const isSignedIn = () => hasPassword() || cluster.checksUser;

function drawCluster() {
  if (!current) {
    return;
  }
  if (isSignedIn() && history.state === null) {
    history.replaceState({user}, '');
  }
  const isOverview = current.name === 'cluster', found = findHealth();
  summary.className = `badge ${found.level}`;
  update(summary, found.word);
  update(health, drawHealth(found, isOverview));
  update(userButton, isSignedIn() && (hasPassword() ? `Sign out ${user}` : `${user} · Switch user`));
  updateTimes();
  unchecked.hidden = !found.isOld;
  if (isOverview) {
    views.cluster(view);
  }
}

// Stops all polling, and removes everything that was read or typed. It needs no request, so it works
// while the member hangs. Returns the signal for the next user's polling.
function clear() {
  current = undefined;
  nextView();
  removeDialog();
  forgetKeys();
  forgetCluster();
  [view, health, summary, userButton, reason, error].forEach(element => element.replaceChildren());
  form.reset();
  setTitle();
  return nextUser();
}

function showViews() {
  readCluster(clear());
  form.hidden = true;
  view.hidden = summary.hidden = false;
  route();
}

// Every login ends here.
function showForm(why, mayCancel = false) {
  signOut();
  clear();
  reason.textContent = `${why} Your permissions determine what you can see.`;
  cancel.hidden = !mayCancel;
  form.hidden = false;
  view.hidden = summary.hidden = unchecked.hidden = true;
  setWaiting(false);
  form.elements.name.focus();
}

function setWaiting(isWaiting) {
  submit.disabled = isWaiting;
  submit.textContent = isWaiting ? 'Signing in…' : 'Sign in';
}

form.onsubmit = async event => {
  event.preventDefault();
  error.replaceChildren();
  setWaiting(true);
  const failure = await signIn(form.elements.name.value, form.elements.password.value).catch(failure => failure);
  setWaiting(false);
  if (failure && failure.name !== 'AUTH_NOT_ENABLED') {
    update(error, failure.name === 'AUTH_FAILED' ? 'The user name or the password is wrong.'
      : failure.name === 'NO_PASSWORD_USER' ? 'This user has no password, and needs a certificate.'
        : [`${failure.message}. `, drawOtherPages()]);
  } else {
    showViews();
  }
};

cancel.onclick = () => {
  signOut(); // a sign-in may be in progress
  showViews();
};

// The user of a certificate cannot sign out, but can sign in with a password, which has precedence.
userButton.onclick = async () => {
  dropPath();
  if (!hasPassword()) {
    showForm(`Your certificate names the user ${user}.`, true);
    return;
  }
  showForm('You have signed out of this tab.');
  if (await needsNoPassword()) {
    showViews();
  }
};

onRejection(() => {
  if (isSignedIn()) {
    dropPath();
  }
  showForm(hasPassword() ? 'Your password has changed, or your user was deleted.'
    : user ? 'Your certificate does not name a user of this cluster.' : 'Authentication is enabled on this cluster.');
});

// The browser keeps a page that was left, with all its variables, for the Back button.
window.addEventListener('pagehide', () => hasPassword() || !form.hidden ? showForm('Leaving this page has signed you out.') : clear());
window.addEventListener('pageshow', ({persisted}) => persisted && form.hidden && showViews());

// The target of this link is not a view, so it must not get into the URL.
document.querySelector('.skip').onclick = event => {
  event.preventDefault();
  view.focus();
};
window.addEventListener('hashchange', () => {
  if (current) {
    dismissDialog();
    route();
    moveFocus();
  }
});
onProgress(drawCluster);
showViews();
