// The dashboard of a hub that requires a login.
import { describe, expect, it } from 'vitest';
import { Dashboard, HTML } from './dashboard.ts';
import { proxyTo, serve } from './proxy.ts';
import { testScreens } from './screens.ts';
import { PASSWORD, Site } from './site.ts';

const site = new Site(true);
const ui = new Dashboard(site);

const navigation = () => ui.page.getByRole('navigation', { name: 'Main' });

async function switchTo(user: string): Promise<void> {
  await ui.click('Sign out');
  await ui.signIn(user);
  await navigation().waitFor();
}

describe('screens', () => testScreens(site, ui));

it('adds a user and a rule, and explains the decisions', async () => {
  await ui.open('security');
  await ui.click('Add user');
  await ui.fill({ Name: HTML, Password: PASSWORD });
  await ui.confirm('Save');
  await ui.sees(`${HTML} none set`);
  await ui.click('Rules');
  await ui.click('Add rule');
  await ui.fill({ User: HTML, Name: 'plant', read: true });
  await ui.confirm('Save');
  await ui.sees(`allow ${HTML} read topic plant`);
  await ui.click('Access tester');
  await ui.fill({ User: HTML, Name: 'plant' });
  await ui.click('Test access');
  await ui.sees('Allowed');
  await ui.fill({ Operation: 'write' });
  await ui.click('Test access');
  await ui.sees('Denied');
});

it('refuses a rule with a likely mistake, and reports an unknown user', async () => {
  await ui.click('Rules');
  await ui.click('Add rule');
  await ui.fill({ User: 'acme ', Resource: 'mqtt' });
  await ui.fill({ Name: 'readings/acme-*/#', read: true });
  await ui.click('Save');
  await ui.sees('ends with a space');
  await ui.fill({ User: 'acme' });
  await ui.click('Save');
  await ui.sees('is no wildcard');
  await ui.fill({ 'Force a literal *': true });
  await ui.click('Save');
  await ui.sees('The rule was saved. No user is named "acme".');
  await ui.page.keyboard.press('Escape');
  await ui.sees('allow acme read mqtt readings/acme-*/#');
});

it('signs in with a new token, limited by the rules of its user', async () => {
  await ui.click('Users');
  await ui.click('Tokens', ui.row(HTML));
  await ui.fill({ Label: HTML });
  await ui.click('Create token');
  const token = await ui.scope.locator('pre').textContent();
  await ui.confirm('Done');
  await ui.click('Sign out');
  await ui.click('Token');
  await ui.fill({ 'API token or JWT': token });
  await ui.click('Sign in');
  await ui.sees('MESSAGES Records Plots Publish SETUP Schemas API', navigation());
  await ui.seesColumn(1, ['plant']);
  await ui.open('records', { topic: 'states' });
  await ui.sees('not authorized to read topic states');
});

it('hides changes from a viewer, and the hub refuses them', async () => {
  await switchTo('viewer');
  await ui.open('topics', { topic: 'plant' });
  await ui.sees('retention.ms');
  // The table of consumers loads separately.
  await expect.poll(() => ui.page.locator('main button').allInnerTexts()).toEqual(['Look up', 'Lag', 'Name']);
  const refusal = await ui.page.evaluate(async () => {
    const { csrfToken } = await (await fetch('api/v1/auth/session')).json();
    return (
      await fetch('api/v1/topics/plant', { method: 'DELETE', headers: { 'x-csrf-token': csrfToken } })
    ).text();
  });
  expect(refusal).toContain('requires the operator role');
});

it('shows an operator changes but not Security', async () => {
  await switchTo('operator');
  await ui.sees('Delete topic');
  await ui.sees('Delayed Sinks SETUP Mapping Schemas Cluster API', navigation());
});

it('revokes a token, and edits and deletes a user and a rule', async () => {
  await switchTo('admin');
  await ui.click('Security');
  await ui.click('Tokens', ui.row(HTML));
  await ui.click('Revoke', ui.row(HTML));
  await ui.click('Revoke');
  await ui.page.getByText('Expires').waitFor({ state: 'detached' });
  await ui.confirm('Cancel');
  await ui.click('Edit', ui.row(HTML));
  await ui.fill({ Role: 'viewer' });
  await ui.click('Save');
  await ui.click('Change role');
  await ui.sees('first role needs a new password');
  await ui.fill({ Password: 'a longer password' });
  await ui.click('Save');
  await ui.confirm('Change role');
  await ui.sees(`${HTML} viewer set API 0`);
  await ui.click('Delete', ui.row(HTML));
  await ui.sees('It also deletes 1 access rule.');
  await ui.confirm('Delete');
  await ui.seesColumn(1, ['admin', 'operator', 'viewer']);
  await ui.click('Rules');
  await ui.click('Delete', ui.row('acme'));
  await ui.confirm('Delete');
  await ui.sees('No access rules');
});

it('asks for a login after a restart, rejects a wrong password and returns to the same screen', async () => {
  await ui.open('records', { topic: 'plant' });
  await site.hub.stop();
  await site.start();
  await ui.signIn(HTML, 'wrong');
  await ui.page.getByRole('alert').waitFor();
  await ui.signIn('admin');
  await ui.sees('newer');
});

it("signs in, writes and downloads under a reverse proxy's sub-path", async () => {
  await ui.page.context().clearCookies();
  const base = `${await serve(proxyTo(site.hub.adminPort, '/tools/hub'))}/tools/hub`;
  await ui.page.goto(`${base}/docs/`);
  await ui.signIn('operator');
  await ui.sees('/api/v1/overview');
  await ui.click('Publish');
  await ui.fill({ Topic: 'proxied', Payload: 'through' });
  await ui.click('Publish', ui.card('New message'));
  await ui.click('Create topic and send');
  await ui.click('View record');
  expect(String(await ui.download('Download value'))).toBe('through');
  expect(ui.page.url()).toContain(`${base}/#/records`);
});
