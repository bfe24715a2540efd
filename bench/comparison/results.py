"""The results file, with one JSON object per line. Each line is flushed, so that an interrupted run can be resumed."""
import json
import os
import sys
import time


def read(path):
    lines = []
    if os.path.exists(path):
        with open(path) as f:
            for text in f:
                try:
                    line = json.loads(text)
                except ValueError:
                    continue  # the incomplete end of an interrupted run
                if 'run' not in line:
                    sys.exit(f'{path} has results of another format, which would be lost: move it to another directory')
                lines.append(line)
    return lines


def newest(lines):
    """Selects the current lines: for each row those of the last run that measured it, and the environments of these runs."""
    last = {}
    for line in lines:
        if 'side' in line:
            last[line['row']] = max(last.get(line['row'], (False, '')), ('figures' in line, line['run']))
    runs = {run for _, run in last.values()}
    return [line for line in lines if (line['run'] == last[line['row']][1] if 'side' in line else line['run'] in runs)]


class Results:
    """With `resume`, the results of the last run are kept, and new lines are added to that run."""

    def __init__(self, path, resume):
        self._path = path
        self._lines = read(path)
        last = max((line['run'] for line in self._lines), default=None)
        self._run = last if resume and last else time.strftime('%Y-%m-%dT%H:%M:%SZ', time.gmtime())
        self._written = False
        self._done = {self._key(line) for line in self._lines if line['run'] == self._run and 'figures' in line}
        os.makedirs(os.path.dirname(os.path.abspath(path)), exist_ok=True)

    @staticmethod
    def _key(line):
        return line['row'], line['side'], line['round'], line.get('series'), line.get('x')

    def has(self, row, side, number, series=None, x=None):
        return (row, side, number, series, x) in self._done

    def append(self, line):
        line = {'run': self._run, **line}
        if not self._written:
            self._write(self._lines)  # without an incomplete end
        self._lines.append(line)
        with open(self._path, 'a') as f:
            f.write(self._text(line))
            f.flush()
            os.fsync(f.fileno())
        if 'figures' in line:
            self._done.add(self._key(line))

    def compact(self):
        """Removes the lines that newer ones replace, and returns the others."""
        lines = newest(self._lines)
        if len(lines) < len(self._lines):
            self._write(lines)
        self._lines = lines
        return lines

    @staticmethod
    def _text(line):
        return json.dumps(line, ensure_ascii=False, separators=(',', ':')) + '\n'

    def _write(self, lines):
        with open(self._path + '.new', 'w') as f:
            f.writelines(self._text(line) for line in lines)
        os.replace(self._path + '.new', self._path)
        self._written = True
