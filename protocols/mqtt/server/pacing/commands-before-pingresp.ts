// Sends a device's waiting messages before the PINGRESP that follows its SUBSCRIBE or the resumption of its session, so
// that it knows when it may sleep. They cannot precede the SUBACK of a new subscription: some firmware discards a message
// that arrives so early.
import { withDeadline } from '../../../../storage/base/timeout.ts';
import type { ConnectedClient } from '../../client.ts';
import { DownloadWatch } from '../../wire/output/download-watch.ts';
import { PINGRESP } from '../../wire/packets/cold-packets.ts';
import { QUEUE_WAIT_MS_MAX } from './queue-before-suback.ts';

/** After a PINGRESP that precedes some commands, the device has this long to leave, plus the time to handle the others. */
export const LEAVE_MS = 3000;
export const HANDLING_MS_PER_MESSAGE = 1;

/** The PINGRESPs that wait. A later one must not precede the messages either. */
const owedResponses = new WeakMap<ConnectedClient, number>();

/**
 * Returns false if the PINGRESP has nothing to wait for, and the caller must send it. Input is not paused meanwhile,
 * because a DISCONNECT must stop the commands at QoS 0.
 */
export function answerAfterCommands(client: ConnectedClient): boolean {
  const { session, context } = client;
  const { durable, commands, lag } = session;
  if (durable === undefined || commands?.awaitsSubscription) return false;
  const owedCount = owedResponses.get(client);
  if (owedCount) {
    owedResponses.set(client, owedCount + 1);
    return true;
  }
  const followsSubscribe = commands?.hasNewSubscriptions === true;
  if (followsSubscribe) commands.hasNewSubscriptions = false;
  const followsResumption = session.isJustResumed;
  session.isJustResumed = false;
  if (!followsResumption && !followsSubscribe && !commands?.pause?.isActive) return false;
  owedResponses.set(client, 1);
  commands?.pause?.end();
  const point = context.dispatchers.currentPoint(session);
  const answer = () => {
    const responses = Buffer.alloc(owedResponses.get(client)! * PINGRESP.length, PINGRESP);
    owedResponses.delete(client);
    if (session.closed) return;
    // Only a SUBACK keeps the PINGRESP waiting for a stalled write.
    if (followsSubscribe) session.send(responses);
    else client.output.write(responses);
    // Live commands alone cause no pause, because this may be the periodic PINGREQ of a device that never sleeps.
    // The age of the records that a dispatcher has yet to reach is unknown.
    const isBusy = commands?.isSending || lag?.queueCursors().length;
    if (isBusy ? commands?.hasOldBacklog : !point.isReached(lag?.scope)) pause(client);
  };
  const sent = lag?.awaitPoint({
    isReached: (scope) => point.isReached(scope) && !session.retained?.isSending,
  });
  const released = () => (durable.isHolding && !followsSubscribe ? durable.whenStored() : undefined);
  const wait = sent?.then(released) ?? released();
  // Libraries disconnect if a PINGRESP takes as long as their Keep Alive.
  const halfKeepAliveMs = (session.connectInfo?.keepAliveSeconds || Number.POSITIVE_INFINITY) * 500;
  if (wait === undefined) answer();
  else void withDeadline(context.hub.clock, Math.min(QUEUE_WAIT_MS_MAX, halfKeepAliveMs), wait).then(answer);
  return true;
}

/**
 * A sleeper reads nothing after the PINGRESP. Only another PINGREQ shows that the device stays, because it may publish
 * in response to each earlier command.
 */
function pause({ session, output, context }: ConnectedClient): void {
  const { clock } = context.hub;
  const watch = new DownloadWatch();
  const largeMessageEnd = output.writtenBytes + output.pendingBytes;
  session.commands
    ?.openPause()
    .begin(clock, LEAVE_MS + session.delivered * HANDLING_MS_PER_MESSAGE, () =>
      watch.isAdvancing({ sink: output.sink, writtenBytes: output.writtenBytes, largeMessageEnd }, clock),
    );
}
