"""Writes RESULTS.md and plots/ from a results file, with links to notes.md."""
import os
import re
import sys

from .gains import NOTES, gains_of, stored_name
from .plot import draw, short
from .ratios import RATIOS
from .rows import (COUNTS, CURVES, DEPLOYED, EARLIER, ETCD, FLOOR, GROWTH, GROWTH_NOTE, MAX_GROWTH, METRICS, NAMES,
                   OPERATIONS, OURS, PLAIN, ROWS, SIDE_NAMES, ZOOKEEPER)
from .service_rows import FAR, LOADS, NEAR, QUOTIENTS
from .summary import TAKES, figure, is_met, median, shape


class Notes:
    """Links to the notes. Their headings are named in rows.py."""

    def __init__(self, path, out):
        with open(path) as f:
            self._headings = {line[3:].strip() for line in f if line.startswith('## ')}
        self._page = os.path.relpath(path, out)

    def link(self, text, heading):
        return f'[{text}]({self._page}#{re.sub(r"[^a-z0-9_ -]", "", heading.lower()).replace(" ", "-")})' if heading in self._headings else text

    def unused(self):
        rows = (*OPERATIONS.values(), *ROWS.values(), *RATIOS.values(), *DEPLOYED.values(), *LOADS.values())
        return self._headings - {row.note for row in rows} - {GROWTH_NOTE, *CURVES, *NOTES.values()}


def table(heads, lines):
    head, *body = ('| ' + ' | '.join(cells) + ' |' for cells in (heads, *lines))
    return '\n'.join([head, '|---' * len(heads) + '|', *body]) + '\n'


def without_goals(text):
    """Removes the last column of the tables that have goals, and their bold marks. Only the console shows them."""
    lines, has_goals = [], False
    for line in text.split('\n'):
        has_goals = line.startswith('|') and (has_goals or line.endswith('| goal |'))
        lines.append(line[:line.rindex('|', 0, -1) + 1].replace('**', '') if has_goals else line)
    return '\n'.join(lines)


def value_text(runs, row, side, metric, take='median'):
    """Returns a side's figure, or the reason why it is missing."""
    values = runs.values(row.name, side, metric)
    if values:
        failed = len(runs.failures(row.name, side))
        return figure(metric, TAKES[take](values)) + (f' (runs without a result: {failed})' if failed else '')
    return '–' if side not in row.sides else '**failed**' if runs.failures(row.name, side) else 'not measured'


def title_of(runs, row, names, notes):
    return notes.link(row.title, row.note) + footnote(runs, row.name, names) if notes else row.title


def spread(values, form):
    """The median, and the lowest and highest value if they differ."""
    low, high = form(min(values)), form(max(values))
    return form(median(values)) + (f' ({low}–{high})' if low != high else '')


def operations_table(runs, names, notes=None):
    """Returns the throughput table. Both ratios compare speed, so higher is better, also for watches."""
    lines = []
    for operation in (o for o in OPERATIONS.values() if o.name in names and o.name in runs):
        metric = operation.metric
        speeds = {side: [ratio if METRICS[metric].more_is_better else 1 / ratio for ratio in runs.ratios(operation.name, metric, side)] for side in (FLOOR, ZOOKEEPER)}
        share = spread(speeds[FLOOR], '{:.2f}'.format) if speeds[FLOOR] else ''
        lines.append([
            title_of(runs, operation, names, notes), *(value_text(runs, operation, side, metric) for side in NAMES),
            spread(speeds[ZOOKEEPER], '{:.1f}'.format) if speeds[ZOOKEEPER] else '',
            f'**{share}**' if share and median(speeds[FLOOR]) < operation.goal else share, f'{operation.goal:g}'])
    return table(['', *NAMES.values(), '× ZooKeeper', 'share of the floor', 'goal'], lines)


def latency_table(runs):
    lines = []
    for operation in (o for o in OPERATIONS.values() if o.name in runs):
        figures = [[runs.values(operation.name, side, metric) for metric in ('p50_us', 'p99_us', 'server_cpu_us_per_op')] for side in NAMES]
        lines.append([operation.title, *('; '.join(f'{median(v):,.0f}' if median(v) >= 10 else f'{median(v):.1f}' for v in of_side) if all(of_side) else '–' for of_side in figures)])
    return table(['', *NAMES.values()], lines)


def ratios_table(runs, names, notes=None):
    lines = []
    for row in (r for r in RATIOS.values() if r.name in names and runs.values(r.name, OURS, 'ratio')):
        ratios = runs.values(row.name, OURS, 'ratio')
        text = spread(ratios, '{:.2f}'.format)
        medians = (median(runs.values(row.name, OURS, m)) for m in ('ops_s', 'base_ops_s', 'server_cpu_us_per_op'))
        lines.append([title_of(runs, row, names, notes), *(f'{m:,.0f}' for m in medians),
                      text if median(ratios) >= (row.goal or 0) else f'**{text}**', f'{row.goal or ""}'])
    return table(['', 'per second', 'compared with', "servers' CPU, µs", 'ratio', 'goal'], lines)


def gains_table(runs, names, release):
    """Returns the comparison with a release. A higher factor is better, also for times."""
    lines = []
    for gain in (g for g in gains_of(release) if g.row in names):
        name, metric = stored_name(gain.row, release), METRICS[gain.metric]
        if factors := [r if metric.more_is_better else 1 / r for r in runs.ratios(name, gain.metric, EARLIER)]:
            text = spread(factors, '{:.2f}'.format)
            lines.append([gain.title, metric.heading,
                          *(figure(gain.metric, median(runs.values(name, s, gain.metric))) for s in (OURS, EARLIER)),
                          text if median(factors) >= gain.goal else f'**{text}**', f'{gain.goal:g}'])
    return table(['', 'figure', 'now', release, 'times better', 'goal'], lines) if lines else ''


def service_tables(runs, names):
    """Returns the figures and the goals of a .NET service: rates on loopback, and times on the slower network."""
    parts = []
    for group in (NEAR, FAR):
        loads = [load for load in LOADS.values() if load.name in names and load.name in runs and load.note == group]
        sides = dict.fromkeys(side for load in loads for side in load.sides)
        columns = ({SIDE_NAMES[side]: (side, 'ops_s') for side in sides} if group == NEAR
                   else {METRICS[m].heading: (OURS, m) for m in ('ops_s', 'p50_us', 'p99_us')})
        lines = [[load.title + footnote(runs, load.name, [other.name for other in loads]),
                  *(value_text(runs, load, *column) for column in columns.values())] for load in loads]
        goals = []
        for goal in (q for q in QUOTIENTS if LOADS[q.row] in loads):
            if ratios := [r if group == NEAR else 1 / r for r in runs.ratios(goal.row, 'ops_s', goal.side, goal.base)]:
                text = spread(ratios, '{:.2f}'.format)
                is_missed = median(ratios) < goal.goal if group == NEAR else median(ratios) > goal.goal
                goals.append([goal.title, f'**{text}**' if is_missed else text, f'{goal.goal:g}'])
        if loads:
            parts += [table(['', *columns], lines), table(['', 'rate' if group == NEAR else 'time', 'goal'], goals)]
    return '\n'.join(parts)


def deployed_table(runs, names, notes=None):
    lines = []
    for row in (r for r in DEPLOYED.values() if r.name in names and r.name in runs):
        for i, goal in enumerate(row.goals):
            metric = METRICS[goal.metric]
            ratios = {side: runs.ratios(row.name, goal.metric, side) for side in (PLAIN, ZOOKEEPER)}
            text = ''
            if goal.against:
                against = 'plaintext' if goal.against == PLAIN else 'ZooKeeper'
                text = f'{"≥" if metric.more_is_better else "≤"} {goal.limit:g} × {against}'
                text = text if ratios[goal.against] and is_met(goal, median(ratios[goal.against])) else f'**{text}**'
            title = title_of(runs, row, names, notes)
            lines.append([
                metric.heading if i else title if goal.metric == 'ops_s' else f'{title}: {metric.heading}',
                *(value_text(runs, row, side, goal.metric) for side in (PLAIN, OURS, ZOOKEEPER)),
                *(spread(found, '{:.2f}'.format) if found else '' for found in ratios.values()), text])
    return table(['', 'plaintext', 'TLS', 'ZooKeeper with TLS', '× plaintext', '× ZooKeeper', 'goal'], lines)


def goals_table(runs, names, notes=None):
    lines = []
    for row in (r for r in ROWS.values() if r.name in names and r.name in runs):
        for i, goal in enumerate(row.goals):
            metric = METRICS[goal.metric]
            values, ratios = runs.values(row.name, OURS, goal.metric), runs.ratios(row.name, goal.metric, ZOOKEEPER)
            reached = (median(ratios) if ratios else None) if goal.against else TAKES[goal.take](values) if values else None
            text = ('≥ ' if metric.more_is_better else '≤ ') + (f'{goal.limit:g} ×' if goal.against else figure(goal.metric, goal.limit))
            lines.append([
                '' if i else title_of(runs, row, names, notes), metric.heading,
                *(value_text(runs, row, side, goal.metric, goal.take) for side in (OURS, ZOOKEEPER)),
                spread(ratios, '{:.2f} ×'.format) if ratios else '', text if reached is not None and is_met(goal, reached) else f'**{text}**'])
    return table(['', 'figure', 'GrainKeeper', 'ZooKeeper', 'ratio', 'goal'], lines)


def growth_table(runs, _names=()):
    """Returns the costs at two sizes. If an operation has a processor time, its ratio is that of the time."""
    lines = []
    for title in dict.fromkeys(line['series'] for line in runs.lines() if line['row'] == GROWTH and 'series' in line):
        sizes = runs.points(GROWTH, OURS, title)
        if len(sizes) < 2:
            lines.append([title, *[''] * 5, '**failed**', f'{MAX_GROWTH}'])
            continue
        small, large = (runs.good(GROWTH, OURS, title, x)[0]['figures'] for x in sizes)
        texts = {m: f'{figure(m, small[m])} → {figure(m, large[m])}' for m in small}
        times = [m for m in small if m not in COUNTS]
        ratio = max(large[m] / small[m] if small[m] else float('inf') if large[m] else 1 for m in times or COUNTS)
        operation, _, unit = title.rpartition('; ')
        lines.append([operation, f'{sizes[0]:,} → {sizes[1]:,} {unit}', *(texts[m] for m in COUNTS),
                      ''.join(f'{METRICS[m].heading} {texts[m]}' for m in times),
                      f'**{ratio:.1f}**' if ratio > MAX_GROWTH else f'{ratio:.1f}', f'{MAX_GROWTH}'])
    return table(['', 'size', *(METRICS[m].heading for m in COUNTS), 'time', 'ratio', 'goal'], lines)


def curve_lines(runs, curve, notes, folder):
    """Returns the table rows of a curve, and writes its plot."""
    series, lines = [], []
    for side in (OURS, ZOOKEEPER):
        for key, what in curve.series.items():
            points = [(x, *(median(runs.values(curve.name, side, metric, key, x)) for metric in ('ops_s', 'server_cpu_us_per_op'))) for x in runs.points(curve.name, side, key)]
            if not points:
                continue
            series.append((side, what.label, points))
            found = shape(points, what.grows)
            if side == OURS and found:
                lines.append([
                    '' if lines else notes.link(curve.title, curve.name) + footnote(runs, curve.name, CURVES),
                    what.label, *(f'{cost:,.1f} µs at {short(x)}' for x, cost in (found.first, found.last)),
                    f'{found.steepest:.2f} from {short(found.between[0])} to {short(found.between[1])}', str(what.grows), 'yes' if found.linear else '**no**'])
    if series:
        os.makedirs(os.path.join(folder, 'plots'), exist_ok=True)
        with open(os.path.join(folder, 'plots', curve.name + '.svg'), 'w') as f:
            f.write(draw(curve.title, curve.x, curve.op, series))
    return lines, f'![{curve.title}](plots/{curve.name}.svg)\n' if series else ''


def curves_text(runs, notes, folder):
    found = [curve_lines(runs, curve, notes, folder) for curve in CURVES.values() if curve.name in runs]
    heads = ['curve', 'operation', 'first', 'last', 'steepest power', 'power of the work', 'linear']
    return ("## Curves\n\nProcessor time of GrainKeeper's servers per operation. A curve is linear or better if its steepest exponent exceeds that of the operation's work by at most 0.15.\n\n"
            + table(heads, [line for lines, _ in found for line in lines]) + '\n' + '\n'.join(plot for _, plot in found if plot))


def troubles(runs):
    """Failed runs, and runs with failed requests."""
    found = []
    for line in runs.lines():
        what = line.get('error') or line['figures'].get('errors')
        if what:
            found.append(f'- {line["row"]}{" at " + short(line["x"]) if "x" in line else ""}, {SIDE_NAMES[line["side"]]}: '
                         + (f'{what[:300]}' if 'error' in line else f'some requests failed: {what}'))
    return list(dict.fromkeys(found))


def environment_text(runs):
    """Describes when and where the rows were measured: one paragraph for each machine."""
    lines = list(runs.lines())
    machines = {}
    for environment in (e for e in runs.environments if any(line['run'] == e['run'] for line in lines)):
        machines.setdefault((environment['cpu'], environment['cpus'], environment['kernel']), []).append(environment)
    paragraphs = []
    for environments in machines.values():
        own = [line for line in lines if any(line['run'] == e['run'] for e in environments)]
        paragraphs.append(machine_text(environments, own))
    return '\n'.join(paragraphs)


def processors_of(runs, names):
    """Returns the processors on which some rows were measured, the latest first."""
    used = {line['run'] for line in runs.lines() if line['row'] in names}
    return list(dict.fromkeys(e['cpu'] for e in reversed(runs.environments) if e['run'] in used))


def footnote(runs, name, names):
    """Marks a row that is not from the latest processor of its table."""
    return '' if processors_of(runs, [name]) == processors_of(runs, names)[:1] else ' ¹'


def processors_text(runs, names):
    latest, *others = processors_of(runs, names)
    used = {line['run'] for line in runs.lines() if line['row'] in names}
    older = dict.fromkeys(f'{e["cpu"]} with commit {e["commit"]} of {e["date"][:10]}'
                          for e in runs.environments if e['run'] in used and e['cpu'] in others)
    return f'Measured on {latest}' + (f'; rows with ¹ on {" or ".join(older)}' if others else '') + '.\n'


def machine_text(environments, lines):
    first, last = environments[0], environments[-1]
    versions = [f'GrainKeeper: commit {", ".join(dict.fromkeys(e["commit"] for e in environments))}, .NET SDK {last["dotnet"]}']
    zookeeper, etcd = ([e for e in environments if side not in e['missing']][-1:] for side in (ZOOKEEPER, ETCD))
    versions += [f'ZooKeeper {e["zookeeper"]}, {e["java"]}' for e in zookeeper] or ['ZooKeeper was not measured']
    versions += [e['etcd'] for e in etcd] or ['etcd was not measured']
    others = [line['figures']['other_cores'] for line in lines if 'other_cores' in line.get('figures', {})]
    busy = f' Other processes used {median(others):.2f} cores, at most {max(others):.2f}.' if others else ''
    quick = '**From quick runs, which only show that everything works: these figures are not measurements.**\n\n' if any(e['quick'] for e in environments) else ''
    dates = first['date'] if first['date'] == last['date'] else f'{first["date"]} to {last["date"]}'
    flush = last['flush']
    return (f'{quick}Measured {dates}. {". ".join(versions)}.\n'
            f'Machine: {last["cpu"]}, {last["cpus"]} processors, {last["memory_gb"]} GiB, Linux {last["kernel"]}; all servers and the load generator on it.{busy} '
            f'One append with fdatasync: p50 {flush["p50_us"]} µs, p99 {flush["p99_us"]} µs. All systems flush each write before they acknowledge it. tickTime {last["tick_ms"]} ms.\n')


def write_report(runs, out, notes_path):
    if not runs.environments:
        sys.exit('bench/run: the results file has no measurement yet')
    notes = Notes(notes_path, out)
    for heading in sorted(notes.unused()):
        print(f'notes.md has a note for {heading!r}, which is no row', file=sys.stderr)
    parts = ['# Results\n\nWritten by `bench/run`; `results.jsonl` has all runs with their commands and further figures. The names of rows link to notes.\n', environment_text(runs)]
    for group, where in ((NEAR, 'on loopback'), (FAR, 'with round trips of 1 ms and flushes of 1.5 ms')):
        names = [load.name for load in LOADS.values() if load.note == group]
        if text := service_tables(runs, names):
            parts += [f'## {group}\n\nOne shared client, {where}. A lock is acquired and released.\n'
                      f'The {notes.link("notes", group)} have the method.\n', text, processors_text(runs, names)]
    if any(name in runs for name in OPERATIONS):
        parts += [
            '## Operations on three servers\n\n'
            'Requests per second, and for watches the time in µs until the last watcher is notified of a change. The floor is a C program that only receives, forwards, flushes and replies. '
            '`16x32`: 16 sessions with 32 requests in flight each. Values have 128 B. Figures are medians. '
            'Ratios compare the speed of consecutive runs, with their range in parentheses.\n',
            operations_table(runs, OPERATIONS, notes),
            'p50, p99, and processor time of all servers per request, in µs:\n', latency_table(runs),
            processors_text(runs, OPERATIONS)]
    if any(name in runs for name in DEPLOYED):
        parts += ['## TLS, locks and a steady rate on three servers\n\n'
                  'Mutual TLS for clients and between servers. Medians of alternating rounds, with the range of the '
                  'ratios. Latencies count from the time at which a write should be sent.\n',
                  deployed_table(runs, DEPLOYED, notes), processors_text(runs, DEPLOYED)]
    if any(name in runs for name in RATIOS):
        parts += ['## Transactions on three servers\n\n'
                  'Medians of alternating rounds of the .NET client, with the range of the ratios.\n',
                  ratios_table(runs, RATIOS, notes), processors_text(runs, RATIOS)]
    for release, note in NOTES.items():
        names = [gain.row for gain in gains_of(release)]
        if text := gains_table(runs, names, release):
            parts += [f'## {note}\n\nMedians of alternating rounds, with the range of the factors. '
                      f'The {notes.link("notes", note)} have the method.\n',
                      text, processors_text(runs, [stored_name(name, release) for name in names])]
    if any(name in runs for name in ROWS):
        parts += ['## Memory, restarts and failures\n\nRatios are GrainKeeper ÷ ZooKeeper.\n',
                  goals_table(runs, ROWS, notes), processors_text(runs, ROWS)]
    if GROWTH in runs:
        parts += [f'## {GROWTH_NOTE}\n\nOne operation at a usual size, and at ten times that size. The ratio is the '
                  'largest of the three counts, or that of the time if a row has one. '
                  f'The {notes.link("notes", GROWTH_NOTE)} have the method.\n',
                  growth_table(runs), processors_text(runs, [GROWTH])]
    if any(name in runs for name in CURVES):
        parts += [curves_text(runs, notes, out), processors_text(runs, CURVES)]
    if failed := troubles(runs):
        print('failed runs:', *failed, sep='\n', file=sys.stderr)
    with open(os.path.join(out, 'RESULTS.md'), 'w') as f:
        f.write(without_goals('\n'.join(parts)))
