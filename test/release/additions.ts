// The names that the package's API has gained on purpose since the last release. The next release pins them for good.
// Make any other new member private, or mark it `@internal`.
export const ADDITIONS = {
  'package entries': [],
  'declared types': [
    'polylog type PolylogConfig.listener<0>.tls.record_size_max',
    'polylog type PolylogConfig.server.public_host',
    'polylog type Hub.authenticator.onRevocation(0)(0)',
    'polylog type Hub.users.onDeletion(0)(0)',
    'polylog type MessagingDirectory.devices.list()<0>.totals.never-connected',
    'polylog type MessagingDirectory.devices.list(0).state=never-connected',
    'polylog type PolylogConfig.security.device_password_hash',
    'polylog type PolylogConfig.security.mark_devices',
  ],
  'runtime members': [],
};
