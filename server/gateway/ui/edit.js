// edit.js - with --ui-write: dialogs that create, edit, revert and delete a key, or break a lock.

import {call, refresh} from './api.js';
import {drawDifference, exists} from './diff.js';
import {h} from './dom.js';
import {mayWrite} from './flags.js';
import {bytesOf, pathOf, textOf} from './text.js';

// Only plain text can be edited, because a text field would change other bytes, even a
// carriage return.
const isText = bytes => bytesOf(textOf(bytes)) === bytes;

export const createButton = () => mayWrite && h('button', {class: 'primary', onclick: create}, 'New key');

export const changeButtons = pair => mayWrite && h('p', {class: 'actions'},
  isText(pair.value) ? h('button', {onclick: () => edit(pair)}, 'Edit')
    : h('span', {class: 'hint'}, 'Only plain text can be edited here.'),
  h('button', {class: 'danger', onclick: () => remove(pair)}, 'Delete'));

// `now` is the newest version of the key, and `target` is the version to go back to.
export const revertButton = (name, now, target) =>
  mayWrite && exists(target) && !(exists(now) && now.value === target.value) &&
  h('p', {class: 'actions'}, h('button', {onclick: () => revert(now, target)}, name));

export const breakButton = (name, lockKey) => mayWrite &&
  h('button', {class: 'danger small', onclick: () => breakLock(name, lockKey)}, 'Break');

// INVALID_ARGUMENT, NOT_FOUND, PERMISSION_DENIED, RESOURCE_EXHAUSTED and FAILED_PRECONDITION.
const REJECTION_CODES = [3, 5, 7, 8, 9];

// A browser hides the outcome if the response comes from another origin, as it does after a failover.
// The code then decides; see docs/reference/errors.md.
const isNotApplied = ({outcome, code, name}) => outcome ? outcome === 'not-applied'
  : REJECTION_CODES.includes(code) && name !== 'RESPONSE_DROPPED';

// The write is applied only if the key still has the revision that the user saw. The revision
// 0 means that the key did not exist.
async function write({key, revision}, operation, fields) {
  const {succeeded} = await call('kv/txn', {
    compare: [{key: btoa(key), target: 'MOD', result: 'EQUAL', mod_revision: String(revision)}],
    success: [{[operation]: {key: btoa(key), ...fields}}],
  }).catch(failure => {
    throw isNotApplied(failure) ? failure : new Error(`The write may have been applied: ${failure.message}`);
  });
  if (!succeeded) {
    throw new Error(revision === 0 ? 'Nothing was written: this key already exists.'
      : 'Nothing was written: the key has changed since you opened it. Cancel to see the latest version.');
  }
}

const DANGEROUS = ['Delete', 'Break'];
// The button of a new dialog may appear under the pointer, so it is disabled for this time.
const DOUBLE_CLICK_MS = 500;

// After an error the dialog stays open, with what was typed.
function ask(title, content, action, submit) {
  const error = h('p', {class: 'failure', role: 'alert'});
  const button = h('button', {class: DANGEROUS.includes(action) ? 'primary danger' : 'primary', disabled: true}, action);
  const onsubmit = async event => {
    event.preventDefault();
    button.disabled = true;
    try {
      await submit();
      refresh();
      dialog.close();
    } catch (failure) {
      error.textContent = failure.message;
      button.disabled = false;
    }
  };
  const dialog = h('dialog', {'aria-label': title, onclose: () => dialog.hidden || dialog.remove()},
    h('form', {onsubmit}, h('h2', {}, title), content, error,
      h('p', {class: 'actions'},
        h('button', {type: 'button', onclick: () => dialog.close()}, 'Cancel'), button)));
  document.body.append(dialog);
  dialog.showModal();
  setTimeout(() => { button.disabled = false; }, DOUBLE_CLICK_MS);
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
  ask('New key', [h('label', {}, 'Key', name), h('label', {}, 'Value', value)], 'Create', async () => {
    const key = bytesOf(name.value);
    await write({key, revision: 0}, 'request_put', {value: btoa(bytesOf(value.value))});
    location.hash = `#/keys/${pathOf(key)}`;
  });
}

function edit(pair) {
  const value = valueField(textOf(pair.value));
  ask(`Edit ${textOf(pair.key)}`, h('label', {}, 'Value', value), 'Save', () =>
    write(pair, 'request_put', {value: btoa(bytesOf(value.value)), ignore_lease: true}));
}

// As with `pawlctl revert`, a key keeps its lease, and a deleted key gets its old lease, which must
// still exist.
function revert(now, target) {
  const {key, value, lease, revision} = target;
  ask(`Revert ${textOf(key)}?`, [
    h('p', {}, `This restores the value from revision ${revision} as a new revision, which you can also revert.`),
    drawDifference(now, target),
  ], 'Revert', () => write({key, revision: exists(now) ? now.revision : 0}, 'request_put',
                           {value: btoa(value), ...exists(now) ? {ignore_lease: true} : {lease}}));
}

function remove(pair) {
  ask(`Delete ${textOf(pair.key)}?`,
      h('p', {}, pair.lease !== '0' ? 'This key is attached to a lease. If it is a lock key, deleting it releases the lock.'
        : 'You can restore the key from its history until that history is compacted.'),
      'Delete', () => write(pair, 'request_delete_range'));
}

// The request has the holder's token, so a client that has acquired the lock meanwhile keeps
// it.
function breakLock(name, {key, token}) {
  const reason = h('input', {required: true});
  ask(`Break ${name}?`, [
    h('p', {}, `The holder (token ${token}) loses the lock immediately and is told the reason. ` +
      'It may keep running until it notices.'),
    h('label', {}, 'Reason', reason),
  ], 'Break', async () => {
    if (!(await call('pawl/lock/break', {key, token, reason: reason.value})).released) {
      throw new Error('The lock was not broken: this holder has already released or lost it.');
    }
  });
}
