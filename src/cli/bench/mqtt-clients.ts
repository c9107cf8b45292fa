// The benchmark's MQTT 5 publisher and subscriber.
import type { MqttClient } from 'mqtt';
import type { LoadGenerator, Sender } from './load.ts';

type Qos = 0 | 1 | 2;

const IN_FLIGHT_MAX = 1_000;
const FIRST_ERROR_CODE = 0x80;

export function mqttSender(client: MqttClient, topic: string, qos: Qos): Sender {
  const receiveMaximum = client.serverProperties?.receiveMaximum ?? IN_FLIGHT_MAX;
  return {
    batchRecordsMax: 1,
    inFlightRecordsMax: qos === 0 ? IN_FLIGHT_MAX : Math.min(IN_FLIGHT_MAX, receiveMaximum),
    async send(payloads) {
      for (const payload of payloads) {
        const packet = await client.publishAsync(topic, payload, { qos });
        const reason = packet !== undefined && 'reasonCode' in packet ? (packet.reasonCode ?? 0) : 0;
        if (reason >= FIRST_ERROR_CODE)
          throw new Error(`PUBLISH rejected with reason code 0x${reason.toString(16)}`);
      }
    },
  };
}

export async function mqttReceiver(
  client: MqttClient,
  topic: string,
  qos: Qos,
  load: LoadGenerator,
): Promise<void> {
  client.handleMessage = (packet, done) => {
    load.receive(Buffer.from(packet.payload));
    done();
  };
  const [subscription] = await client.subscribeAsync(topic, { qos });
  if (subscription === undefined || subscription.qos >= FIRST_ERROR_CODE)
    throw new Error(`the subscription to ${topic} was rejected`);
}

export function failOnDisconnect(client: MqttClient, load: LoadGenerator): void {
  client.once('disconnect', ({ reasonCode, properties }) => {
    load.fail(new Error(`the hub disconnected: ${properties?.reasonString ?? reasonCode}`));
  });
  client.once('close', () => load.fail(new Error('the MQTT connection was lost')));
}
