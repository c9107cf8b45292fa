/**
 * Precedes the MQTT topic of a reading that its device's customer must not see; see `Erasures.withholds`. No rule with
 * `{device}` matches the result by accident, because neither a wildcard nor a device's name matches a first level with `$`.
 */
export const WITHHELD_PREFIX = '$withheld/';
