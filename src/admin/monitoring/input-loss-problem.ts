// The message of the problem `publishes-lost`.
import type { InputLoss } from '../../../protocols/port/index.ts';

const EXPLANATIONS: Readonly<Record<InputLoss['cause'], string>> = {
  throttled:
    'Its connection ended while it exceeded its quota or mqtt.publish_rate_max. Repair it, raise the limit or publish at QoS 1',
  unhandled:
    'Its connection ended before the hub had handled its input; see mqtt-publishes-lost in the log. Publish at QoS 1 to have such messages sent again',
  refused: 'The hub could not store them',
  denied: 'The authorizePublish hook denied them; see mqtt-publish-refused in the log',
};

export function inputLossProblem({ clientId, owner, count, mayBeMore, cause, reason }: InputLoss): string {
  const user = owner === undefined || owner === clientId ? '' : ` of user ${JSON.stringify(owner)}`;
  const messages = `${count} ${cause === 'denied' || cause === 'refused' ? '' : 'QoS 0 '}${count === 1 ? 'message' : 'messages'}`;
  const loss =
    count === 0 ? 'may have lost QoS 0 messages' : `has lost ${mayBeMore ? 'at least ' : ''}${messages}`;
  return `client ${JSON.stringify(clientId)}${user} ${loss} that it published. ${EXPLANATIONS[cause]}${reason === undefined ? '' : `. The latest refusal: ${reason}`}`;
}
