// Makes an application's hooks fail closed. A hook that throws or returns an invalid result is logged and denies
// that one operation; it cannot crash the process or interrupt delivery to other clients.
import type { Logger } from '../port/index.ts';
import type { Hooks, Identity } from './hooks.ts';
import { REASON } from './reason-codes.ts';

const DENIED = REASON.NOT_AUTHORIZED;

interface ResultRule {
  readonly expected: string;
  isValid(result: unknown): boolean;
}

const REASON_CODE: ResultRule = {
  expected: 'undefined or a reason code from 0x80 to 0xff',
  isValid: (result) =>
    result === undefined || (Number.isInteger(result) && Number(result) >= 0x80 && Number(result) <= 0xff),
};
const IDENTITY: ResultRule = {
  expected: '{}, { principal } or { refusal: reasonCode }',
  // `{}` admits the client, so an Error, an array or a misspelled key must not be mistaken for it.
  isValid(result) {
    if (typeof result !== 'object' || result === null) return false;
    const { principal = '', refusal, ...unknownFields } = result as Identity;
    const prototype: unknown = Object.getPrototypeOf(result);
    const isPlain = prototype === null || Object.getPrototypeOf(prototype) === null;
    return (
      isPlain &&
      Object.keys(unknownFields).length === 0 &&
      typeof principal === 'string' &&
      REASON_CODE.isValid(refusal)
    );
  },
};
const BOOLEAN: ResultRule = { expected: 'true or false', isValid: (result) => typeof result === 'boolean' };
const ANY_RESULT: ResultRule = { expected: 'any value', isValid: () => true };

export function guardHooks(hooks: Hooks, log: Logger): Hooks {
  /** Returns the guarded hook as a one-entry object. An absent hook stays absent, so it costs nothing. */
  function guard(hook: keyof Hooks, timing: 'sync' | 'async', rule: ResultRule, denial: unknown): Hooks {
    const callback = hooks[hook];
    if (callback === undefined) return {};
    const deny = (error: unknown): unknown => {
      log.error('mqtt-hook-failed', { hook, error });
      return denial;
    };
    const validate = (result: unknown): unknown =>
      rule.isValid(result) ? result : deny(new TypeError(`${hook} must return ${rule.expected}.`));
    const guarded = (...args: unknown[]): unknown => {
      try {
        const result: unknown = Reflect.apply(callback, hooks, args);
        if (timing === 'async') return Promise.resolve(result).then(validate, deny);
        if (!(result instanceof Promise)) return validate(result);
        result.catch(deny);
        return deny(new TypeError(`${hook} must be synchronous.`));
      } catch (error) {
        return deny(error);
      }
    };
    return { [hook]: guarded };
  }

  return {
    ...guard('preConnect', 'async', REASON_CODE, DENIED),
    ...guard('authenticate', 'async', IDENTITY, { refusal: DENIED }),
    ...guard('authorizePublish', 'sync', REASON_CODE, DENIED),
    ...guard('authorizeSubscribe', 'sync', REASON_CODE, DENIED),
    ...guard('authorizeForward', 'sync', BOOLEAN, false),
    ...guard('published', 'async', ANY_RESULT, undefined),
  };
}
