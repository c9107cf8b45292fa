import type { Access, CustomerUse, RuleAdmin } from '../../../protocols/port/index.ts';
import type { BrokerConfig } from '../../config/broker-config.ts';
import { hasDeviceLevel } from '../../config/definitions/access-rule.ts';
import type { DeviceOwners, Roles, SecurityContext, SecurityService } from '../service.ts';
import { ClientIdChanges } from './client-id-changes.ts';
import { DeviceSelector } from './device-selector.ts';
import { explain } from './explain.ts';
import { Policy } from './policy.ts';
import { RecentDenials } from './recent-denials.ts';
import { RemovalRules } from './removal-rules.ts';
import { RuleAccess } from './rule-access.ts';
import { RuleStore } from './rule-store.ts';

export interface RuleService extends SecurityService {
  readonly access: Access;
  readonly rules: RuleAdmin;
}

export async function openRules(
  context: SecurityContext,
  config: BrokerConfig,
  roles: Roles,
  owners: DeviceOwners,
  customers: CustomerUse,
): Promise<RuleService> {
  let { mqtt } = config;
  const { mappings } = context;
  const denials = { mqtt: 0, topic: 0, group: 0, 'transactional-id': 0, cluster: 0, 'client-id': 0 };
  const store = await RuleStore.open(context);
  store.declare(config.access ?? []);

  const decide: RuleAdmin['explain'] = (principal, operation, kind, name) =>
    explain(access.policy, { principal, operation }, kind, name);
  const recent = new RecentDenials(context.clock, decide);
  const devices: DeviceSelector = new DeviceSelector(roles.devices, () => access.invalidate());
  const removalRules: RemovalRules = new RemovalRules(roles.devices, () =>
    access.invalidate({ users: [], idPrefixes: [] }),
  );
  const access = new RuleAccess({
    loadPolicy: () =>
      new Policy(
        removalRules.without(store.list()),
        mappings,
        (user) => roles.roleOf(user),
        mqtt.delayedPublish,
        (name) => devices.selects(name),
        (device, arrival) => owners.ownerOf(device, arrival),
      ),
    customers,
    isErasing: () => owners.isErasing,
    denied(principal, operation, kind, name, details) {
      denials[kind]++;
      recent.add(principal, operation, kind, name, details);
      context.audit.denied(principal, operation, kind, name);
    },
  });
  const clientIdChanges = new ClientIdChanges(store.list());
  const onRulesChanged = (ids: readonly string[]): void => {
    access.invalidate(clientIdChanges.update(ids, store));
    if (ids.flatMap((id) => store.get(id) ?? []).some(hasDeviceLevel)) customers.start('device-rule');
  };
  store.onStoredChange(onRulesChanged);
  mappings.onReplaced(() => access.invalidate({ users: [], idPrefixes: [] }));
  owners.onChange(() => access.forgetDecisions());
  roles.onRoleChange((users) => access.invalidate({ users, idPrefixes: [] }));

  return {
    access,
    rules: {
      list: () => store.list(),
      add: (actor, rules) => store.add(actor, rules),
      remove: (actor, ids) => store.remove(actor, ids),
      explain: decide,
      denials: (clientId) => recent.list(access.version, clientId),
      denialLog: recent,
    },
    prepare: (next) => () => {
      mqtt = next.mqtt;
      onRulesChanged(store.declare(next.access ?? []));
    },
    collect(sink) {
      for (const [kind, count] of Object.entries(denials)) sink.add('access_denied_total', count, { kind });
      sink.add('access_denied_mqtt_total', recent.mqttCount);
    },
    close: () => store.close(),
  };
}
