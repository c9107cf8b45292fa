"""Runs Home Assistant's core with only its MQTT and Tasmota integrations, in the working directory.

The `hass` command always adds the frontend, analytics and a search for network adapters, so this program replaces it.
Each line of input is a JSON array of a method of `Owner` and its arguments. Each line of output is a result.
"""
import asyncio
import json
import logging
import os
import shutil
import sys
from unittest.mock import Mock

import homeassistant.core  # isort: skip. The other modules import it in a cycle.
from aiohttp import ThreadedResolver
from homeassistant import auth, bootstrap, config_entries, core_config, loader, runner
from homeassistant.helpers import aiohttp_client, device_registry, translation
from homeassistant.setup import async_setup_component

INTEGRATIONS = ("mqtt", "tasmota")


class Owner:
    """The actions that an owner performs in the frontend."""

    def __init__(self, hass):
        self.hass = hass

    async def add_mqtt(self, answers):
        """Fills in the MQTT integration's form. `answers` has the English label of each field as its key."""
        from homeassistant.components import file_upload

        texts = await translation.async_get_translations(self.hass, "en", "config", ["mqtt"])
        fields = {text: key.split(".") for key, text in texts.items() if ".step.broker." in key and ".data." in key}
        form = {"other_settings": {"set_client_cert": False, "set_ca_cert": "off"}}
        for label, value in answers.items():
            # The password of a client key has the same label as the user's.
            *path, name = ["password"] if label == "Password" else fields[label]
            if name == "certificate":
                uploads = self.hass.data["file_upload"] = await file_upload.FileUploadData.create(self.hass)
                upload_id = "0" * 32
                uploads.files[upload_id] = os.path.basename(value)
                uploads.file_dir(upload_id).mkdir()
                shutil.copy(value, uploads.file_path(upload_id))
                value = upload_id
            (form["other_settings"] if "sections" in path else form)[name] = (
                value.lower() if name == "set_ca_cert" else value
            )
        flows = self.hass.config_entries.flow
        flow = await flows.async_init("mqtt", context={"source": "user"})
        # The menu's entry "Over the network".
        await flows.async_configure(flow["flow_id"], {"next_step_id": "broker"})
        result = await flows.async_configure(flow["flow_id"], form)
        return result.get("errors") or result["type"]

    async def discovered(self):
        return [flow["handler"] for flow in self.hass.config_entries.flow.async_progress()]

    async def confirm(self, domain):
        flows = self.hass.config_entries.flow
        [flow] = flows.async_progress_by_handler(domain)
        return (await flows.async_configure(flow["flow_id"], {}))["type"]

    async def states(self):
        return {state.entity_id: state.state for state in self.hass.states.async_all()}

    async def call(self, action, entities):
        await self.hass.services.async_call(*action.split("."), {"entity_id": entities}, blocking=True)

    async def delete_device(self, name, domain):
        registry = device_registry.async_get(self.hass)
        [entry] = self.hass.config_entries.async_entries(domain)
        devices = device_registry.async_entries_for_config_entry(registry, entry.entry_id)
        [device] = [each for each in devices if each.name == name]
        component = await (await loader.async_get_integration(self.hass, domain)).async_get_component()
        await component.async_remove_config_entry_device(self.hass, entry, device)
        if registry.async_get(device.id):
            registry.async_remove_device(device.id)


def ignore_other_integrations(flows):
    """A message on `esphome/discover/NAME` would load the integration for ESPHome's own protocol, and Bluetooth."""
    start_flow = flows.async_init

    async def async_init(handler, **options):
        return await start_flow(handler, **options) if handler in INTEGRATIONS else {"type": "abort"}

    flows.async_init = async_init


async def start():
    hass = homeassistant.core.HomeAssistant(os.getcwd())
    hass.config.skip_pip = True
    loader.async_setup(hass)
    hass.config_entries = config_entries.ConfigEntries(hass, {})
    ignore_other_integrations(hass.config_entries.flow)
    assert await bootstrap.async_load_base_functionality(hass)
    hass.auth = await auth.auth_manager_from_config(hass, [], [])
    # The integrations register pages with the web server, which does not run.
    hass.http = Mock()
    hass.config.components.add("http")
    # Tasmota's integration opens an HTTP session, whose own resolver would start mDNS on the network adapters.
    aiohttp_client._async_get_or_create_resolver = lambda hass: ThreadedResolver()
    assert await async_setup_component(hass, "homeassistant", {})
    await core_config.async_process_ha_core_config(hass, {})
    for domain in hass.config_entries.async_domains():
        assert await async_setup_component(hass, domain, {})
    await hass.async_start()
    return hass


async def main():
    hass = await start()
    owner = Owner(hass)
    while line := await hass.loop.run_in_executor(None, sys.stdin.readline):
        method, *arguments = json.loads(line)
        print(json.dumps(await getattr(owner, method)(*arguments)))
    await hass.async_stop()


logging.basicConfig(level=logging.WARNING)
# Tasmota's platform for cameras looks for libturbojpeg, which a plug does not need.
logging.getLogger("homeassistant.components.camera").setLevel(logging.CRITICAL)
asyncio.run(main(), loop_factory=lambda: runner.create_event_loop(False))
