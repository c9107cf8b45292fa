// The MQTT workloads that both the simulation and the fault rounds run.
import type { RoamingFactory } from './environment.ts';
import { messages, sharedMessages } from './messages.ts';
import { retained } from './retained.ts';
import { wills } from './wills.ts';

export const ROAMING_WORKLOADS: Readonly<Record<string, RoamingFactory>> = {
  'mqtt-messages': messages,
  'mqtt-shared': sharedMessages,
  'mqtt-retained': retained,
  'mqtt-wills': wills,
};
