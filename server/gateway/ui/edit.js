// edit.js - with --ui-write: dialogs that create, edit, revert and delete a key, or break a lock.

import {pairOf} from './api.js';
import {drawDifference, exists} from './diff.js';
import {h, update} from './dom.js';
import {mayWrite} from './flags.js';
import {call} from './login.js';
import {refresh} from './poll.js';
import {bytesOf, pathOf, plainTextOf, textOf} from './text.js';

export const createButton = () => mayWrite && h('button', {class: 'primary', onclick: create}, 'New key');

// Only plain text can be edited, because a text field would change other bytes, even a
// carriage return.
export const changeButtons = pair => mayWrite && h('p', {class: 'actions'},
  plainTextOf(pair.value) !== undefined ? h('button', {onclick: () => edit(pair)}, 'Edit')
    : h('span', {class: 'hint'}, 'Only plain text can be edited here.'),
  h('button', {class: 'danger', onclick: () => remove(pair)}, 'Delete'));

// As with `pawlctl revert`, a key keeps its lease, and a deleted key gets its old lease, which must
// still exist. `now` is the newest version of the key, and `target` is the version to go back to.
export const leaseToRestore = (now, target) =>
  mayWrite && !exists(now) && exists(target) && target.lease !== '0' ? target.lease : undefined;

// liveLeases says, for each leaseToRestore() that has been looked up, whether it still exists.
export function revertButton(name, now, target, liveLeases) {
  const lease = leaseToRestore(now, target), isPossible = lease === undefined || liveLeases[lease];
  return mayWrite && exists(target) && !(exists(now) && now.value === target.value) && isPossible !== undefined &&
    h('p', {class: 'actions'}, isPossible ? h('button', {onclick: () => revert(now, target)}, name)
      : h('span', {class: 'hint'}, 'The key cannot be restored, because its lease has ended.'));
}

// `owner` describes the client that has the lock key.
export const breakButton = (name, lockKey, owner) => mayWrite &&
  h('button', {class: 'danger small', onclick: () => breakLock(name, lockKey, owner)}, 'Break');

// INVALID_ARGUMENT, NOT_FOUND, PERMISSION_DENIED, RESOURCE_EXHAUSTED and FAILED_PRECONDITION.
const REJECTION_CODES = [3, 5, 7, 8, 9];

// A browser hides the outcome if the response comes from another origin, as it does after a failover.
// The code then decides; see docs/reference/errors.md.
const isNotApplied = ({outcome, code, name}) => outcome ? outcome === 'not-applied'
  : REJECTION_CODES.includes(code) && name !== 'RESPONSE_DROPPED';

class UnknownOutcome extends Error {}

const send = (path, message) => call(path, message).catch(failure => {
  throw isNotApplied(failure) ? failure : new UnknownOutcome(failure.message);
});

// Puts the fields, or deletes the key if there are none. The write is applied only if the key still has
// the revision that the user saw, where 0 means that it did not exist. Otherwise onConflict() gets the
// current pair, if there is one.
async function write({key, revision}, fields, isInDoubt, onConflict) {
  const {succeeded, responses} = await send('kv/txn', {
    compare: [{key: btoa(key), target: 'MOD', result: 'EQUAL', mod_revision: String(revision)}],
    success: [{[fields ? 'request_put' : 'request_delete_range']: {key: btoa(key), ...fields}}],
    failure: [{request_range: {key: btoa(key)}}],
  });
  if (succeeded) {
    return;
  }
  const [now] = (responses[0].response_range.kvs ?? []).map(pairOf);
  if (isInDoubt && (now && btoa(now.value)) === fields?.value) {
    return; // the key is as an earlier attempt would have left it
  }
  onConflict?.(now);
  throw new Error(revision === 0 ? 'This key already exists' : 'The key has changed since you opened it');
}

const DANGEROUS = ['Delete', 'Break'];
// The button of a new dialog may appear under the pointer, so it is disabled for this time.
const DOUBLE_CLICK_MS = 500;

// After an error the dialog stays open, with what was typed. submit(isInDoubt, button) learns whether
// an earlier attempt has an unknown outcome.
function ask(title, content, action, submit) {
  const error = h('p', {class: 'failure', role: 'alert'});
  const button = h('button', {class: DANGEROUS.includes(action) ? 'primary danger' : 'primary', disabled: true}, action);
  const cancel = h('button', {type: 'button', onclick: () => dialog.close()}, 'Cancel');
  const enableSoon = () => setTimeout(() => { button.disabled = false; }, DOUBLE_CLICK_MS);
  let isInDoubt = false;
  const onsubmit = async event => {
    event.preventDefault();
    button.disabled = cancel.disabled = true; // a request that was sent cannot be taken back
    error.textContent = '';
    try {
      await submit(isInDoubt, button);
      dialog.close();
    } catch (failure) {
      const isUnknown = failure instanceof UnknownOutcome;
      error.textContent = `${failure.message}. ` + (isUnknown ? 'The write may have been applied, or may still be applied later.'
        : isInDoubt ? 'Your earlier attempt may have been applied.' : 'Nothing was written.');
      isInDoubt ||= isUnknown;
      cancel.textContent = isInDoubt ? 'Close' : 'Cancel';
      enableSoon();
    }
    cancel.disabled = false;
    refresh();
  };
  // A page cannot always prevent Escape from closing a dialog, so a pending one is opened again.
  const onclose = () => dialog.hidden || (cancel.disabled && dialog.isConnected ? dialog.showModal() : dialog.remove());
  const dialog = h('dialog', {'aria-label': title, oncancel: () => !cancel.disabled, onclose},
    h('form', {onsubmit}, h('h2', {}, title), content, error, h('p', {class: 'actions'}, cancel, button)));
  document.body.append(dialog);
  dialog.showModal();
  enableSoon();
}

// These two functions keep the open dialog, if there is one, and what was typed in it during a login.
export function hideDialog() {
  const dialog = document.querySelector('dialog[open]');
  dialog?.toggleAttribute('hidden', true);
  dialog?.close();
}

export function restoreDialog(isKept) {
  const dialog = document.querySelector('dialog[hidden]');
  if (dialog && isKept) {
    dialog.hidden = false;
    dialog.showModal();
  } else {
    dialog?.remove();
  }
}

const valueField = text => h('textarea', {rows: 10, spellcheck: 'false'}, text);

function create() {
  const name = h('input', {required: true, spellcheck: 'false'}), value = valueField('');
  ask('New key', [h('label', {}, 'Key', name), h('label', {}, 'Value', value)], 'Create', async isInDoubt => {
    const key = bytesOf(name.value);
    await write({key, revision: 0}, {value: btoa(bytesOf(value.value))}, isInDoubt);
    location.hash = `#/keys/${pathOf(key)}`;
  });
}

// After a conflict, the dialog shows the other change, and the draft can replace it.
function edit(pair) {
  const value = valueField(plainTextOf(pair.value)), conflict = h('div', {class: 'conflict', hidden: true});
  let base = pair;
  ask(`Edit ${textOf(pair.key)}`, [conflict, h('label', {}, 'Value', value)], 'Save', (isInDoubt, button) =>
    write(base, {value: btoa(bytesOf(value.value)), ignore_lease: base.revision !== 0}, isInDoubt, now => {
      base = now ?? {key: pair.key, revision: 0};
      conflict.hidden = false;
      update(conflict, now ? [h('p', {}, `The changes up to revision ${now.revision}:`), drawDifference(pair, now)]
        : h('p', {}, 'The key was deleted. You can create it again, without a lease.'));
      button.textContent = now ? 'Overwrite' : 'Create';
    }));
}

function revert(now, target) {
  const {key, value, lease, revision} = target;
  ask(`Revert ${textOf(key)}?`, [
    h('p', {}, `This restores the value from revision ${revision} as a new revision, which you can also revert.`),
    drawDifference(now, target),
  ], 'Revert', isInDoubt => write({key, revision: exists(now) ? now.revision : 0},
                                  {value: btoa(value), ...exists(now) ? {ignore_lease: true} : {lease}}, isInDoubt));
}

function remove(pair) {
  ask(`Delete ${textOf(pair.key)}?`,
      h('p', {}, pair.lease !== '0' ? 'This key is attached to a lease. If it is a lock key, deleting it releases the lock.'
        : 'You can restore the key from its history until that history is compacted.'),
      'Delete', isInDoubt => write(pair, undefined, isInDoubt));
}

// The request has the holder's token, so a client that has acquired the lock meanwhile keeps
// it.
function breakLock(name, {key, token}, owner) {
  const reason = h('input', {required: true});
  ask(`Break ${name}?`, [
    h('p', {}, 'The holder ', h('strong', {}, owner), ` (token ${token}) loses the lock immediately and is told the reason. ` +
      'It may keep running until it notices.'),
    h('label', {}, 'Reason', reason),
  ], 'Break', async () => {
    if (!(await send('pawl/lock/break', {key, token, reason: reason.value})).released) {
      throw new Error('This holder no longer has the lock');
    }
  });
}
