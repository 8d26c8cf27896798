/** The errors for what the ledger decided about a row. They are in the past tense, since a retry gets the recorded refusal. */

import { outcomeUnknown, toError, type BankError } from './errors.js';
import type { Transfer } from './results.js';

const WITH_NEEDED: readonly string[] = ['INSUFFICIENT_FUNDS', 'INVALID_REVERSAL', 'CEILING_EXCEEDED'];

/** The error of a row that did not take effect. If its transaction has several legs, it names the leg. */
export function refusalOf(row: Transfer): BankError {
  const { from, to, amount, reason, available, missing, leg } = row;
  const txId = leg === 0 ? row.txId : row.txId.replace(/#\d+$/, '');
  if (reason === undefined) return outcomeUnknown('the answer has no status that this client knows', undefined, { client_tx_id: txId });
  const metadata = {
    client_tx_id: txId,
    ...(to ? { from, to } : from && { account: from }),
    ...(WITH_NEEDED.includes(reason) && { available: String(available ?? 0n), needed: String(amount) }),
    ...(reason === 'CHECK_FAILED' && { available: String(available ?? 0n) }),
    ...(missing.length > 0 && { missing: missing.join(',') }),
    ...(leg > 0 && { leg: String(leg) }),
  };
  const message = place(leg, row.legs) + cause(row);
  return toError({ code: 'FAILED_PRECONDITION', reason, message, retryable: false, metadata }, undefined, row.status);
}

/** `leg` is the one of `legs` that differs, or 0. */
export function idConflict(txId: string, differs: readonly string[], leg = 0, legs = 0): BankError {
  const isLeg = leg > 0 && legs > 1;
  const message = `${isLeg ? `${place(leg, legs)}id ${txId}#${leg}` : `id ${txId}`} is recorded with other fields: ${differs.join(', ')}`;
  const metadata = { client_tx_id: txId, differs: differs.join(','), ...(isLeg && { leg: String(leg) }) };
  return toError({ code: 'ALREADY_EXISTS', reason: 'ID_CONFLICT', message, retryable: false, metadata });
}

function place(leg: number, legs: number): string {
  return leg === 0 ? '' : `leg ${leg} of ${legs}: `;
}

function cause({ from, to, amount, reverses, currency, reason, available = 0n, missing, settings }: Transfer): string {
  const either = to ? `${from} or ${to}` : from;
  const unit = currency ? `(minor units of ${currency})` : '(minor units)';
  switch (reason) {
    case 'INSUFFICIENT_FUNDS':
      return `${from} had ${available}, ${amount} needed ${unit}`;
    case 'INVALID_ACCOUNT':
      return `${missing.join(' and ') || either} did not exist`;
    case 'LIMIT_EXCEEDED':
      return `a balance of ${either} would have left its range`;
    case 'INVALID_REVERSAL':
      return available === 0n ? `nothing of ${reverses} could be reversed` : `of transfer ${reverses}, ${available} was left to reverse, ${amount} needed ${unit}`;
    case 'ACCOUNT_CLOSED':
      return `${either} was closed`;
    case 'CURRENCY_MISMATCH':
      return `${either} did not have the ${currency ? `currency ${currency}` : 'default currency (name the currency of both accounts)'}`;
    case 'ACCOUNT_FROZEN':
      return `${from} allowed no debits, or ${to} no credits`;
    case 'CEILING_EXCEEDED':
      return `${to} had room for ${available} below its ceiling, ${amount} needed ${unit}`;
    case 'OTHER_LEG_REFUSED':
      return 'another leg of the transaction was refused';
    case 'CHECK_FAILED':
      return `the check of ${from} found ${available}, and asked for ${Object.entries(settings).map((pair) => pair.join(' ')).sort().join(', ')} ${unit}`;
    case 'ACCOUNT_EXISTS':
      return `${from} existed already${settings.existOk ? ', with another currency' : ''}`;
    case 'ACCOUNT_NOT_EMPTY':
      return `${from} could not be closed, because its balance was not 0`;
    case 'TOO_MANY_LABELS':
      return `${from} would have had more than 16 labels, or more than 512 bytes of them`;
    case 'UNKNOWN_CURRENCY':
      return `the bank did not have the currency ${currency} (add it first)`;
    case 'CURRENCY_EXISTS':
      return `the bank had ${currency} already with other settings, or its default currency had another code`;
    case 'TOO_MANY_CURRENCIES':
      return 'the bank had 1000 currencies already, which is the limit';
    default:
      return `the ledger refused it: ${reason}`;
  }
}
