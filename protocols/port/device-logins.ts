// The users that are devices.
import type { Principal, SecurityError } from './security.ts';

export interface DeviceMarks {
  /** The time at which each device was added, by user name. */
  readonly added: ReadonlyMap<string, number>;
  /** The time at which each removed device was locked out. These names are not users. */
  readonly removed: ReadonlyMap<string, number>;
  /** The time at which each removed device had been added, where that is known. */
  readonly formerlyAdded: ReadonlyMap<string, number>;
  /**
   * Calls the listener on every node after the entries of these names have changed in either map. It must not throw.
   * Returns a function that unsubscribes.
   */
  onChange(listener: (names: readonly string[]) => void): () => void;
}

export interface DevicePassword {
  readonly name: string;
  /** Undefined for a device that logs in with a certificate. */
  readonly password: string | undefined;
}

/** Only `changed` and `unchanged` mean that the device is now in the requested state. */
export type DeviceOutcome =
  | 'changed'
  | 'unchanged'
  | 'invalid'
  | 'not-found'
  | 'not-a-device'
  | 'removed'
  | 'has-leftovers'
  | 'no-room'
  | 'has-history'
  | 'interrupted'
  | 'other-password'
  | 'no-password'
  | 'changing';

/** One outcome for each device, in order. After an error, the first devices may have been changed. */
export type DeviceOutcomes = Promise<DeviceOutcome[] | SecurityError>;

export interface DeviceLoginView {
  readonly name: string;
  readonly state: 'active' | 'changing' | 'removed';
  readonly passwordHash: 'sha-512' | 'scram' | 'mosquitto' | null;
  readonly addedAtMs: number | null;
  readonly oldPasswordUntilMs: number | null;
  readonly removedAtMs: number | null;
  readonly customer?: string;
}

export interface DeviceLoginSettings {
  readonly marksDevices: boolean;
  readonly passwordHash: 'scram' | 'sha-512';
}

export interface PasswordChangeOptions {
  readonly oldPasswordUntilMs?: number | undefined;
  /** Discards an earlier new password that the device has not used yet, and allows a new one with a past deadline. */
  readonly replace?: boolean | undefined;
}

export interface DeviceReadmission extends DevicePassword {
  /** An earlier password, which works again until `password` is next used. */
  readonly oldPassword?: string | undefined;
}

export interface DeviceUnblocking {
  readonly name: string;
  /** The time of the original removal, if the current one repeated it after a restore. */
  readonly removedAtMs?: number | undefined;
}

export interface ReadmissionOptions {
  /** Undoes the removals from this time on, and creates missing users. */
  readonly removedSinceMs?: number | undefined;
  readonly oldPasswordUntilMs?: number | undefined;
}

/** A device's changes after the restored point. An erasure alone sets no field. */
export interface LaterChange {
  readonly hasLeftCustomer?: boolean;
  /** The device's new customer must not see the point's messages. */
  readonly hadNoHistory?: boolean;
  /** The name was given to another device, which must not get the retained messages from up to this time. */
  readonly leftoversUntilMs?: number;
}

/** The customers of marked devices. A removal ends a device's assignment, and its undo restores that. */
export interface DeviceCustomers {
  /** False after a restore that could not read the later assignments. `{device}` then matches nothing. */
  readonly isConfirmed: boolean;
  /** Whether the customer has devices that it cannot see until {@link confirm}. */
  awaitsConfirmation(customer: string | undefined): boolean;
  of(name: string): string | undefined;
  /** Whether the device has been released, and not assigned since. */
  isMoving(name: string): boolean;
  /** The customer that the device lost by a removal. Undefined once it has been assigned, or its name has passed on. */
  removedFrom(name: string): string | undefined;
  /** From the device's first assignment to its last move that handed over no history. */
  formerTimeOf(name: string): { readonly fromMs: number; readonly untilMs: number } | undefined;
  /**
   * Takes devices from their customers, also from those in {@link removedFrom}.
   * @param endsHistory extends {@link formerTimeOf} to the present
   */
  release(actor: Principal, names: readonly string[], endsHistory?: boolean): DeviceOutcomes;
  /** Does not look for history. A device that has another customer gives `interrupted`, so release it first. */
  assign(
    actor: Principal,
    names: readonly string[],
    customer: string | undefined,
    hasNoHistory?: boolean,
  ): DeviceOutcomes;
  /** Defined from a restore until {@link settle}. Meanwhile the device cannot connect, and `{device}` skips it. */
  laterChangeOf(name: string): LaterChange | undefined;
  /** The devices that have a {@link LaterChange}. */
  unsettled(): string[];
  settle(names: readonly string[]): Promise<SecurityError | undefined>;
  confirm(actor: Principal): Promise<SecurityError | undefined>;
}

/** Manages the logins of devices in batches of distinct names. Every call is safe to repeat. */
export interface DeviceLogins {
  readonly customers: DeviceCustomers;
  settings(): DeviceLoginSettings;
  generatePassword(): string;
  list(): DeviceLoginView[];
  /** The devices whose old password ends by this time, the earliest first. */
  endingPasswords(timeMs: number): { readonly name: string; readonly untilMs: number }[];
  /** Whether the device is known to have logged in with the password of its last change. */
  hasSwitched(name: string): boolean;
  /** Gives `unchanged` for a device's newest password. That does not count as a use of it. */
  check(actor: Principal, devices: readonly DevicePassword[]): DeviceOutcomes;
  /**
   * @param successor whether a removed device's name goes to the `same` device, or to a `new` one that may not read its
   * history. Without it, such a name gives `has-leftovers`.
   */
  add(actor: Principal, devices: readonly DevicePassword[], successor?: 'same' | 'new'): DeviceOutcomes;
  /** When the device was removed whose name was last unblocked. */
  formerRemovalMs(name: string): number | undefined;
  /** When a user of this name was last deleted. A repeat after a restore has the original's time. */
  deletedAtMs(name: string): number | undefined;
  /** The user may not replay earlier messages of its own topics, which belong to another device. */
  historyStartMs(name: string): number | undefined;
  changePasswords(
    actor: Principal,
    devices: readonly DevicePassword[],
    options: PasswordChangeOptions,
  ): DeviceOutcomes;
  /** Sets when the old passwords of `changing` devices end. Other devices are `unchanged`. */
  setDeadline(actor: Principal, names: readonly string[], oldUntilMs: number): DeviceOutcomes;
  /** An existing device is changed only if `password` is its newest. */
  readmit(
    actor: Principal,
    devices: readonly DeviceReadmission[],
    options: ReadmissionOptions,
  ): DeviceOutcomes;
  mark(actor: Principal, names: readonly string[]): DeviceOutcomes;
  /** @param force also blocks the names that have no user */
  remove(actor: Principal, names: readonly string[], force: boolean): DeviceOutcomes;
  unblock(actor: Principal, devices: readonly DeviceUnblocking[]): DeviceOutcomes;
}
