// The names that the package's API has gained on purpose since the last release. The next release pins them for good.
// Make any other new member private, or mark it `@internal`.
export const ADDITIONS = {
  'package entries': [],
  'declared types': [
    'polylog type PolylogConfig.listener<0>.tcp_keepalive',
    'polylog type PolylogConfig.mqtt.command_lifetime',
  ],
  'runtime members': [],
};
