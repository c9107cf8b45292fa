// The device topics that `polylog init --fleet` writes: a firmware's layout, changed by the owner's templates.
import { DEVICE_ROLES, templateProblems } from '../../../protocols/mapping/device-templates.ts';
import { DEFAULT_TEMPLATES } from '../../../protocols/mapping/device-topics.ts';
import type { DeviceTemplates } from '../../../protocols/port/index.ts';
import { TEMPLATE_LENGTH_MAX, TEMPLATES_MAX } from '../../config/device-topics.ts';
import type { LayoutName, TopicOptions } from './topic-options.ts';

/** The default topics of each firmware, where its topic prefix and its client ID are the device's name. */
export const LAYOUTS: Readonly<Record<LayoutName, DeviceTemplates>> = {
  tasmota: {
    readings: ['tele/{user}/#', 'stat/{user}/#'],
    status: ['tele/{user}/LWT'],
    commands: ['cmnd/{user}/#'],
    broadcasts: ['cmnd/tasmotas/#'],
    // An empty command to itself, its fallback topic, which could be another device's, and discovery by MAC address.
    ignoredDenials: ['cmnd/{user}/POWER', 'cmnd/{user}_fb/#', 'tasmota/discovery/#'],
  },
  esphome: {
    readings: ['{user}/+/+/state', '{user}/+/+/+/state', '{user}/debug'],
    status: ['{user}/status', 'homeassistant/+/{user}/+/config', 'esphome/discover/{user}'],
    commands: ['{user}/+/+/command', '{user}/+/+/+/command', 'esphome/ping/{user}', 'esphome/logs/{user}'],
    broadcasts: ['esphome/discover'],
  },
  shelly: {
    readings: [
      '{user}/events/rpc',
      '{user}/status/#',
      '{user}/reply/rpc',
      '{user}/announce',
      '{user}/error/#',
      '{user}/debug/#',
    ],
    status: ['{user}/online'],
    commands: ['{user}/rpc', '{user}/command/#'],
    broadcasts: ['shellies/command'],
    // Every device would write this topic. Each also answers on its own.
    ignoredDenials: ['shellies/announce'],
  },
};

/** Returns the templates, or an error message. */
export function chooseTemplates(options: TopicOptions): DeviceTemplates | string {
  const templates = { ...(options.layout === undefined ? DEFAULT_TEMPLATES : LAYOUTS[options.layout]) };
  for (const role of DEVICE_ROLES) {
    const given = [...new Set(options[role])];
    if (given.length > TEMPLATES_MAX || given.some(({ length }) => length > TEMPLATE_LENGTH_MAX))
      return `error: --${role} takes at most ${TEMPLATES_MAX} templates of ${TEMPLATE_LENGTH_MAX} characters each`;
    if (given.length > 0) templates[role] = given;
  }
  const problems = templateProblems(templates, ['receipts']);
  if (problems.length === 0) return templates;
  return problems.map(({ role, message }) => `error: --${role} ${message}`).join('\n');
}
