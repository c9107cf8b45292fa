// The device directory of a single node.
import type { ClientDenials, Denial, DeviceDetail, DeviceRefusal } from '../../../port/index.ts';
import type { Devices } from '../../fleet/devices/devices.ts';
import type {
  DeviceDirectory,
  LiveDevice,
  LiveMessages,
  LiveQuery,
  LocalDevices,
  NodeDeliveries,
} from '../../fleet/devices/directory.ts';

export class LocalDirectory implements DeviceDirectory {
  readonly #devices: Devices;
  #local!: LocalDevices;

  constructor(devices: Devices) {
    this.#devices = devices;
  }

  serve(local: LocalDevices): void {
    this.#local = local;
  }

  live(query: LiveQuery): Promise<LiveDevice[]> {
    return this.#local.live(query);
  }

  async messages(clientIds: readonly string[]): Promise<LiveMessages[]> {
    return this.#local.messages(clientIds);
  }

  read(clientId: string): Promise<DeviceDetail | undefined> {
    return this.#local.read(clientId);
  }

  async deliveries(clientId: string): Promise<NodeDeliveries[]> {
    return [this.#local.deliveries(clientId)];
  }

  async denials(clientId: string): Promise<Denial[]> {
    return this.#local.denials(clientId);
  }

  refused(clientId: string, refusal: DeviceRefusal, claimedUser: string | undefined): void {
    this.#devices.refused(clientId, refusal, claimedUser);
  }

  denied(clientId: string, denials: ClientDenials): void {
    this.#devices.denied(clientId, denials);
  }

  close(): void {}
}
