// Authorizes publishes by MQTT topic.

import { ownerOf } from '../../../access/owners.ts';
import type { Access, Hub, Principal } from '../../../port/index.ts';
import { DELAY_TOPIC } from '../../../records/delay-topic.ts';
import type { Route } from '../../sessions/publish/routes.ts';

const KEPT_CLIENT_ID_LENGTH_MAX = 256;

/** Whether the principal may publish to the route's topic. A denial is written to the audit log. */
export function authorizePublish(
  hub: Hub,
  principal: Principal,
  namedRoute: Route,
  hasPayload = false,
): boolean {
  const { access } = hub;
  if (!access.enforced) return true;
  const route = namedRoute.target;
  if (mayWrite(access, principal, namedRoute)) {
    // Overflowing takes the place of creating the topic, so it needs the same permission.
    return (
      route.storageTopic(ownerOf(access, principal)) === route.kafkaTopic ||
      authorizeAutoCreate(hub, principal, route)
    );
  }
  access.denied(principal, 'write', 'mqtt', namedRoute.mqttTopic, { hasPayload });
  return false;
}

function mayWrite(access: Access, principal: Principal, route: Route): boolean {
  if (route.allowedPrincipal === principal && route.accessVersion === access.version) return true;
  if (!access.allowsMqtt(principal, 'write', route.mqttTopic, storedIn(route))) return false;
  // A cached route outlives the connection, so it must not keep a large principal.
  if (principal.loginRules === undefined && (principal.clientId?.length ?? 0) <= KEPT_CLIENT_ID_LENGTH_MAX) {
    route.allowedPrincipal = principal;
    route.accessVersion = access.version;
  }
  return true;
}

/** An authorized publish may create its Kafka topic unless a rule explicitly denies `create`. Audits a denial. */
export function authorizeAutoCreate(
  { access, rules }: Hub,
  principal: Principal,
  { kafkaTopic }: Route,
): boolean {
  if (access.allows(principal, 'create', 'topic', kafkaTopic)) return true;
  if (rules.explain(principal, 'create', 'topic', kafkaTopic).rule?.effect !== 'deny') return true;
  access.denied(principal, 'create', 'topic', kafkaTopic);
  return false;
}

/** Whether the rules of the principal's login allow the QoS and retain flag of a publish or will. Audits a denial. */
export function authorizeFlags(
  { access }: Hub,
  principal: Principal,
  namedRoute: Route,
  { qos, retain }: { readonly qos: number; readonly retain: boolean },
): boolean {
  if (principal.loginRules === undefined) return true;
  const { mqttTopic } = namedRoute;
  if (access.allowsPublishFlags(principal, mqttTopic, storedIn(namedRoute), qos, retain)) return true;
  access.denied(principal, 'write', 'mqtt', mqttTopic);
  return false;
}

/** For a `$delayed/` topic, the delay topic makes the access rules check both its full name and its target. */
function storedIn(namedRoute: Route): string {
  return namedRoute.target === namedRoute ? namedRoute.kafkaTopic : DELAY_TOPIC;
}
