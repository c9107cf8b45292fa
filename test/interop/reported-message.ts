// A received MQTT message, as reported by a client program.

/** Absent properties are null or empty. */
export interface ReportedMessage {
  readonly topic: string;
  /** Hex-encoded, like `correlationData`. */
  readonly payload: string;
  readonly contentType: string | null;
  readonly responseTopic: string | null;
  readonly correlationData: string | null;
  readonly userProperties: readonly (readonly [name: string, value: string])[];
}
