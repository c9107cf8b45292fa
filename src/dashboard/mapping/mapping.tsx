import { PageHeader } from '../ui/layout.tsx';
import { MappingRules, MappingTester } from './mapping-tester.tsx';

export function Mapping() {
  return (
    <>
      <PageHeader title="Mapping" note="The rules that convert between MQTT topics and Kafka records." />
      <MappingRules />
      <MappingTester />
    </>
  );
}
