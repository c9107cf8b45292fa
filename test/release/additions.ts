// The names that the package's API has gained on purpose since the last release. The next release pins them for good.
// Make any other new member private, or mark it `@internal`.
export const ADDITIONS = {
  'package entries': [],
  'declared types': [
    'polylog type PolylogConfig.device_topics',
    'polylog type PolylogConfig.mqtt.command_lifetime',
    'polylog type PolylogConfig.mqtt.keep_commands',
    'polylog type PolylogOptions.config.device_topics',
  ],
  'runtime members': [],
};
