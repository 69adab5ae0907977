// edit.js - with --ui-write: dialogs that create, edit, revert and delete a key, or break a lock.

import {changes} from './api.js';
import {drawDifference, exists} from './diff.js';
import {h, hint, update} from './dom.js';
import {mayWrite} from './flags.js';
import {call} from './login.js';
import {refresh} from './poll.js';
import {bytesOf, leaseIdOf, pathOf, plainTextOf, textOf} from './text.js';

const leaseOf = version => exists(version) ? version.lease : '0';

// The key of a holder, a waiter or a candidate is NAME/<its own lease in hex>. It belongs to its client.
const isLockKey = version => leaseOf(version) !== '0' && version.key.endsWith(`/${BigInt(version.lease).toString(16)}`);

const isSame = (a, b) => exists(a) ? exists(b) && a.value === b.value && a.lease === b.lease : !exists(b);

const actions = (...children) => h('p', {class: 'actions'}, children);

export const createButton = () => mayWrite && h('button', {class: 'primary', onclick: create}, 'New key');

export const changeButtons = pair => mayWrite && (isLockKey(pair)
  ? actions(hint('This key belongs to ', h('a', {href: `#/locks/${pathOf(pair.key)}`}, 'a lock or an election'),
                 ', so it cannot be changed here.'))
  : actions(plainTextOf(pair.value) !== undefined ? h('button', {onclick: () => edit(pair)}, 'Edit')
    : hint('This value cannot be edited here, because a text field would change its carriage returns or unprintable bytes.'),
  h('button', {class: 'danger', onclick: () => remove(pair)}, 'Delete')));

// As with `pawlctl revert`, a value that had a lease can replace the newest version, `now`, only while the key
// still has that lease.
const lacksLease = (now, target) => target.lease !== '0' && leaseOf(now) !== target.lease;

// The button has a key, so that one with the focus never gets another meaning.
export const revertButton = (name, now, target) =>
  mayWrite && exists(target) && !isSame(now, target) && !isLockKey(now) && !isLockKey(target) && actions(lacksLease(now, target)
    ? hint(`Revision ${target.revision} cannot be restored, because the key no longer has its lease ${leaseIdOf(target.lease)}.`)
    : h('button', {key: name, onclick: () => revert(now, target)}, name));

// `owner` describes the client that has the lock key.
export const breakButton = (name, lockKey, owner) => mayWrite &&
  h('button', {class: 'danger small', onclick: () => breakLock(name, lockKey, owner)}, 'Break');

// ---- writes ----------------------------------------------------------------

// An error of a dialog may have these fields:
//   attempt   what was sent, if the outcome is unknown
//   isFinal   another attempt cannot succeed
//   conflict  {base, now}: the version that the user saw, and the newest one
const problem = (message, fields) => Object.assign(new Error(message), fields);

// A key that still has its lease is rejected with LEASE_NOT_FOUND only if that lease is orphaned.
const ORPHANED = 'The key’s lease is from before a recovery, so the key can only be deleted, or left to expire';

const send = (path, message, attempt = {}) => call(path, message).catch(failure => {
  throw failure.name === 'LEASE_NOT_FOUND' ? problem(ORPHANED, {isFinal: true})
    : failure.outcome === 'not-applied' ? failure : problem(failure.message, {attempt});
});

// No read tells whether a lease is orphaned, so this sends a put that cannot be applied: if its lease is
// accepted, the read of a future revision fails the transaction. A recovery compacts the history, so a newer key
// needs no such request.
async function isOrphaned({key, lease, revision}) {
  const success = [{request_put: {key: btoa(key), ignore_value: true, ignore_lease: true}},
                   {request_range: {key: btoa(key), revision: String(2n ** 62n)}}];
  return lease !== '0' && revision <= (await changes(key, 0, 1)).compacted &&
    call('kv/txn', {success}).catch(failure => failure.name === 'LEASE_NOT_FOUND');
}

const newestOf = async key => (await changes(key, 0, 1)).list[0] ?? {key, deleted: true};

// Replaces the version `base` with the version `wanted`, unless the key has changed. A base without a revision
// stands for any absence. `doubts` are the earlier attempts whose outcome is unknown.
//
// The history is read first, because a transaction cannot see that a missing key was put and deleted
// again. It also keeps the write from being sent to a member that hangs, which could apply it much later.
async function write(base, wanted, doubts) {
  const key = btoa(base.key);
  let now = await newestOf(base.key);
  if (isSame(now, base) && now.revision === (base.revision ?? now.revision)) {
    const transaction = {
      compare: [{key, target: 'MOD', result: 'EQUAL', mod_revision: String(exists(now) ? now.revision : 0)}],
      success: [exists(wanted) ? {request_put: {key, value: btoa(wanted.value), ignore_lease: wanted.lease !== '0'}}
        : {request_delete_range: {key}}],
    };
    const isNeeded = !isSame(now, wanted) || doubts.length > 0; // a write makes a late attempt fail
    if (!isNeeded || (await send('kv/txn', transaction, {...wanted, key})).succeeded) {
      return;
    }
    now = await newestOf(base.key);
  }
  if (!isSame(now, wanted) || !doubts.some(attempt => attempt.key === key && isSame(attempt, wanted))) {
    const what = !exists(base) && !now.revision ? 'key’s history has been compacted'
      : exists(now) && isSame(now, base) ? 'key has been written again, with the same value,' : 'key has changed';
    throw problem(`The ${what} since you opened it`, {isFinal: true, conflict: {base, now}});
  }
}

// ---- what all dialogs share ------------------------------------------------

// The button of a new dialog may appear under the pointer, so it is disabled for this time.
const DOUBLE_CLICK_MS = 500;

const openDialog = () => document.querySelector('dialog');
const hasDraft = () => [...document.querySelectorAll('dialog :is(input, textarea)')].some(field => field.value !== field.defaultValue);

window.addEventListener('beforeunload', event => hasDraft() && event.preventDefault());

export function removeDialog() {
  openDialog()?.close(); // this restores the focus
  openDialog()?.remove();
}

// Closes the dialog, unless its request is pending or the user wants to keep a draft.
export function dismissDialog() {
  if (!openDialog()?.querySelector('.cancel').disabled && (!hasDraft() || confirm('Discard what you have typed?'))) {
    removeDialog();
  }
}

const drawConflict = ({base, now}) => h('div', {key: now.revision, class: 'conflict'}, exists(now)
  ? [h('strong', {}, isSame(base, now) ? 'It is now at' : 'What has changed, up to',
       ` revision ${now.revision}${now.user ? ` by ${now.user}` : ''}${isSame(base, now) ? '.' : ':'}`),
     !isSame(base, now) && drawDifference(base, now)]
  : h('strong', {}, now.revision ? `The key was deleted${exists(base) ? '' : ' again'} at revision ${now.revision}.` : 'The key does not exist.'));

// After an error the dialog stays open, with what was typed. submit(doubts, button) gets the earlier
// attempts whose outcome is unknown. Returns a function that disables the action, and shows the reason.
function ask(title, content, action, submit) {
  const error = h('p', {class: 'failure', role: 'alert'}), conflict = h('div'), doubts = [];
  const button = h('button', {class: ['Delete', 'Break'].includes(action) ? 'primary danger' : 'primary', disabled: true}, action);
  const cancel = h('button', {type: 'button', class: 'cancel', onclick: removeDialog}, 'Cancel');
  let isRefused = false;
  const enableSoon = () => setTimeout(() => { button.disabled = isRefused; }, DOUBLE_CLICK_MS);
  const showFailure = failure => {
    error.textContent = `${failure.message}. ` + (failure.attempt ? 'The write may have been applied, or may still be applied later.'
      : doubts.length > 0 ? 'Your earlier attempt may have been applied.' : 'Nothing was written.');
    if (failure.attempt) {
      doubts.push(failure.attempt);
      cancel.textContent = 'Close';
    }
    if (failure.conflict) {
      update(conflict, drawConflict(failure.conflict));
      error.scrollIntoView();
    }
    if (!failure.isFinal) {
      enableSoon();
    }
    cancel.disabled = false;
    (dialog.querySelector('input, textarea') ?? cancel).focus({preventScroll: true});
  };
  const onsubmit = async event => {
    event.preventDefault();
    button.disabled = cancel.disabled = true; // a request that was sent cannot be taken back
    error.textContent = '';
    await submit(doubts, button).then(removeDialog, showFailure);
    refresh();
  };
  const oncancel = event => {
    event.preventDefault();
    dismissDialog();
  };
  // A page cannot always prevent Escape from closing a dialog, so one that is still needed is opened again.
  const dialog = h('dialog', {'aria-label': title, oncancel, onclose: () => dialog.isConnected && dialog.showModal()},
    h('form', {onsubmit}, h('h2', {}, title), content, error, conflict, actions(cancel, button)));
  document.body.append(dialog);
  dialog.showModal();
  enableSoon();
  return reason => {
    isRefused = button.disabled = true;
    error.textContent = `${reason}.`;
  };
}

// ---- the dialogs -----------------------------------------------------------

const valueField = text => h('textarea', {rows: 10, spellcheck: 'false'}, text);
const valueLabel = field => h('label', {}, h('span', {}, 'Value ', hint('(line breaks are stored as LF)')), field);

// Says what happens to the lease if `target` replaces `now`, unless the key has none.
const drawLease = (now, target) => leaseOf(now) !== '0' && h('p', {class: 'note warn'}, target.lease !== '0'
  ? `The key keeps its lease ${leaseIdOf(now.lease)}, and is deleted when that lease ends.`
  : `The key loses its lease ${leaseIdOf(now.lease)}, and becomes permanent.`);

function create() {
  const name = h('input', {required: true, spellcheck: 'false'}), value = valueField('');
  ask('New key', [h('label', {}, 'Key', name), valueLabel(value)], 'Create', async doubts => {
    const key = bytesOf(name.value);
    await write({key, deleted: true}, {value: bytesOf(value.value), lease: '0'}, doubts).catch(failure => {
      throw failure.conflict ? new Error('This key already exists') : failure;
    });
    location.hash = `#/keys/${pathOf(key)}`;
  });
}

// After a conflict, the draft can replace the other change, like a revert to the version that was opened.
function edit(pair) {
  const value = valueField(plainTextOf(pair.value)), note = h('div', {}, drawLease(pair, pair));
  let base = pair;
  const refuse = ask(`Edit ${textOf(pair.key)}`, [valueLabel(value), note], 'Save', (doubts, button) =>
    write(base, {...pair, value: bytesOf(value.value)}, doubts).catch(failure => {
      const {conflict} = failure;
      if (!conflict || isLockKey(conflict.now)) {
        throw failure;
      }
      if (lacksLease(conflict.now, pair)) {
        update(note);
        throw problem(`The key has changed, and no longer has its lease ${leaseIdOf(pair.lease)}`, {isFinal: true, conflict});
      }
      const message = base === pair || !conflict.now.revision ? failure.message : 'The key has changed again';
      base = conflict.now;
      update(note, drawLease(base, pair));
      button.textContent = exists(base) ? 'Overwrite' : 'Create';
      throw problem(message, {conflict});
    }));
  isOrphaned(pair).then(result => {
    if (result === true) {
      update(note);
      refuse(ORPHANED);
    }
  }, () => {}); // Save reports a member that fails
}

function revert(now, target) {
  const about = h('p', {}, `This restores the value from revision ${target.revision}, as a new revision.`);
  ask(`Revert ${textOf(target.key)}?`, [about, drawDifference(now, target), drawLease(now, target)],
      'Revert', doubts => write(now, target, doubts));
}

function remove(pair) {
  const about = pair.lease === '0' ? 'You can restore the key from its history until that history is compacted.'
    : 'The key has a lease, so its deletion cannot be reverted.';
  ask(`Delete ${textOf(pair.key)}?`, h('p', {}, about), 'Delete', doubts => write(pair, {deleted: true}, doubts));
}

// The request has the holder's token, so a client that has acquired the lock meanwhile keeps it.
function breakLock(name, {key, token}, owner) {
  const reason = h('input', {required: true});
  ask(`Break ${name}?`, [
    h('p', {}, 'The holder ', h('strong', {}, owner), ` (token ${token}) loses the lock immediately. ` +
      'It may keep running until it notices. The reason is sent to it only if it is connected.'),
    h('label', {}, 'Reason', reason),
  ], 'Break', async () => {
    if (!(await send('pawl/lock/break', {key, token, reason: reason.value})).released) {
      throw problem('This holder no longer has the lock', {isFinal: true});
    }
  });
}
