// Makes the entries of a chart's legend work with the keyboard. uPlot only listens for clicks on them.
import type uPlot from 'uplot';

/** The first entry is the time. */
const entriesOf = (chart: uPlot) =>
  [...chart.root.querySelectorAll<HTMLElement>('.u-series .u-label')].slice(1);

function showStates(chart: uPlot): void {
  for (const [index, entry] of entriesOf(chart).entries())
    entry.ariaPressed = String(chart.series[index + 1]!.show);
}

function addButtons(chart: uPlot): void {
  for (const entry of entriesOf(chart)) {
    Object.assign(entry, { role: 'button', tabIndex: 0 });
    entry.addEventListener('keydown', (event) => {
      if (event.key !== 'Enter' && event.key !== ' ') return;
      event.preventDefault();
      entry.click();
    });
  }
  showStates(chart);
}

export const KEYBOARD_LEGEND: uPlot.Plugin = { hooks: { init: addButtons, setSeries: showStates } };
