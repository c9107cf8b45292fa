// The device directory of a single node.
import type { Denial, DeviceDetail, DeviceRefusal } from '../../../port/index.ts';
import type { DeviceHistory } from '../../fleet/devices/device-history.ts';
import type {
  DeviceDirectory,
  LiveDevice,
  LiveQuery,
  LocalDevices,
  NodeDeliveries,
} from '../../fleet/devices/directory.ts';

export class LocalDirectory implements DeviceDirectory {
  readonly #history: DeviceHistory;
  #local!: LocalDevices;

  constructor(history: DeviceHistory) {
    this.#history = history;
  }

  serve(local: LocalDevices): void {
    this.#local = local;
  }

  live(query: LiveQuery): Promise<LiveDevice[]> {
    return this.#local.live(query);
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

  refused(clientId: string, refusal: DeviceRefusal): void {
    this.#history.refused(clientId, refusal);
  }

  close(): void {}
}
