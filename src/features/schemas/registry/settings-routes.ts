// The routes under /config and /mode. Without a subject, they apply to the whole registry.

import type { Call, Routes } from './call.ts';
import { unsupportedConfigKeys } from './config-keys.ts';
import { RegistryError } from './errors.ts';
import { planSettings, requireEmptyForImport } from './plans.ts';
import { COMPATIBILITY_LEVELS, GLOBAL, MODES, type Settings } from './records.ts';
import { flag, quote, readChoice, readFields } from './request.ts';
import type { RegistryState } from './state.ts';

export const SETTINGS_ROUTES: Routes = {
  'GET config': getConfig,
  'GET config/:subject': getConfig,
  'PUT config': setConfig,
  'PUT config/:subject': setConfig,
  'DELETE config': deleteConfig,
  'DELETE config/:subject': deleteConfig,
  'GET mode': getMode,
  'GET mode/:subject': getMode,
  'PUT mode': setMode,
  'PUT mode/:subject': setMode,
  'DELETE mode': deleteMode,
  'DELETE mode/:subject': deleteMode,
};

function configOf(state: RegistryState, subject: string, defaultsToGlobal: boolean): object {
  const own = state.settingsOf(subject);
  if (subject !== GLOBAL && !defaultsToGlobal && (own?.compatibility ?? own?.normalize) === undefined)
    throw new RegistryError(
      'config-not-found',
      `Subject ${JSON.stringify(subject)} has no configuration of its own.`,
    );
  return {
    compatibilityLevel: state.levelOf(subject),
    normalize: own?.normalize ?? state.settingsOf(GLOBAL)?.normalize,
  };
}

function modeOf(state: RegistryState, subject: string, defaultsToGlobal: boolean): object {
  if (subject === GLOBAL || defaultsToGlobal) return { mode: state.modeOf(subject) };
  const mode = state.settingsOf(subject)?.mode;
  if (mode !== undefined) return { mode };
  throw new RegistryError('mode-not-found', `Subject ${JSON.stringify(subject)} has no mode of its own.`);
}

function getConfig({ request, store, access }: Call, subject = GLOBAL): object {
  if (subject !== GLOBAL) access.requireAsk(subject);
  return configOf(store.state, subject, flag(request, 'defaultToGlobal'));
}

function getMode({ request, store, access }: Call, subject = GLOBAL): object {
  if (subject !== GLOBAL) access.requireAsk(subject);
  return modeOf(store.state, subject, flag(request, 'defaultToGlobal'));
}

/** Unsupported keys beside supported ones are only reported, because tools send a whole configuration. */
async function setConfig(call: Call, subject = GLOBAL): Promise<object> {
  const fields = readFields(call.request);
  const level = fields['compatibility'] ?? fields['compatibilityLevel'] ?? undefined;
  const { normalize } = fields;
  const ignored = unsupportedConfigKeys(fields);
  if (normalize !== undefined && normalize !== null && typeof normalize !== 'boolean')
    ignored.push('normalize');
  if (ignored.length > 0 && level === undefined && typeof normalize !== 'boolean')
    throw new RegistryError(
      'invalid-level',
      `The settings ${quote(ignored)} are not supported. Set "compatibility" to a level, or "normalize" to true or false.`,
    );
  const update = {
    ...(typeof normalize === 'boolean' && { normalize }),
    ...((level !== undefined || typeof normalize !== 'boolean') && {
      compatibility: readChoice(level, COMPATIBILITY_LEVELS, 'compatibility level', 'invalid-level'),
    }),
  };
  await changeSettings(call, subject, update, () => update);
  if (ignored.length === 0) return update;
  call.log.warn('schema-config-ignored', { subject, keys: quote(ignored) });
  return { ...update, ignored };
}

function deleteConfig(call: Call, subject = GLOBAL): Promise<object> {
  const update = { compatibility: undefined, normalize: undefined };
  return changeSettings(call, subject, update, (state) => configOf(state, subject, false));
}

function setMode(call: Call, subject = GLOBAL): Promise<object> {
  const mode = readChoice(readFields(call.request)['mode'], MODES, 'mode', 'invalid-mode');
  return changeSettings(call, subject, { mode }, (state) => {
    if (mode === 'IMPORT' && !flag(call.request, 'force')) requireEmptyForImport(state, subject);
    return { mode };
  });
}

function deleteMode(call: Call, subject = GLOBAL): Promise<object> {
  return changeSettings(call, subject, { mode: undefined }, (state) => modeOf(state, subject, false));
}

/** @param respond returns the response from the state before the change, or throws to refuse it */
async function changeSettings(
  { change, access, owner, audit }: Call,
  subject: string,
  update: Settings,
  respond: (state: RegistryState) => object,
): Promise<object> {
  access.require('alter-configs', subject);
  const response = await change((state) => ({
    result: respond(state),
    changes: planSettings(state, subject, update, owner),
  }));
  const settings = Object.entries(update).map(([name, value]) => [name, value ?? null]);
  audit('schema-config-changed', { ...(subject !== GLOBAL && { subject }), ...Object.fromEntries(settings) });
  return response;
}
