"""An operator who follows docs/use/transactions-in-doubt.md after a promotion."""
import collections
import contextlib
import json
import re
import time

from bank import ROOT

MANUAL = (ROOT / 'docs/use/transactions-in-doubt.md').read_text()
PROBE = re.findall(r'^    ((?:INSERT|SELECT) .*grainkeeper_decisions.*;)$', MANUAL, re.M)
REMOVAL = re.search(r'`(DELETE FROM grainkeeper_decisions[^`]*)`', MANUAL)[1]


class Operator:
    def __init__(self, bank):
        self.bank, self.next_look, self.decisions = bank, 0, collections.Counter()

        # The callers' records from before a promotion. Workers keep their markers.
        self.earlier = set()

    def calls(self):
        """Returns the order, the caller's record and the service's xid of each call."""
        return [line.split() for file in self.bank.folder.glob('*.calls') for line in file.read_text().split('\n')[:-1]]

    def note_promotion(self):
        self.earlier |= {caller for _, caller, _ in self.calls()}

    def look(self):
        """Decides the transactions in doubt. What it cannot decide yet stays for the next look."""
        if self.bank.promotions and time.monotonic() > self.next_look:
            for doubt in json.loads(self.bank.try_gk('tx', 'list', '--in-doubt', '-o', 'json').stdout or '[]'):
                self.decide(doubt['id'])
            self.next_look = time.monotonic() + 5

    def caller_of(self, record):
        """Only the service's log names the caller of a branch whose record is lost."""
        xids = self.bank.sql(f"select transaction from pg_prepared_xacts where gid like '{record}/%'")
        return next((caller for _, caller, xid in self.calls() if xid in xids), record)

    def decide(self, record):
        shown = json.loads(self.bank.try_gk('tx', 'show', record, '-o', 'json').stdout or '{}')
        if shown.get('outcome', {}).get('outcome') != 'indoubt':
            return
        orders, caller = self.bank.orders, shown.get('caller') or self.caller_of(record)
        insert, select = shown.get('probe') or [statement.replace("'ID'", f"'{caller}'") for statement in PROBE]
        self.earlier.add(caller)
        with contextlib.suppress(orders.errors):
            orders.sql(insert)
        if not (marker := orders.sql(select)):
            return
        has_changes = any(orders.sql(f"select id from orders where id = '{order}'")
                          for order, its_caller, _ in self.calls() if its_caller == caller)
        decision = 'commit' if marker == ['commit'] or has_changes else 'abort'
        command = ['tx', 'resolve', shown.get('caller') or record, decision, '--yes',
                   *([] if self.bank.has_standby else ['--without-standby'])]
        result = self.bank.try_gk(*command)

        # An order makes one call, and commits only if that has succeeded.
        if branches := re.findall(r'^  ([0-9a-f-]{36}): ', result.stderr, re.M):
            result = self.bank.try_gk(*command, '--branches', ','.join(branches))
        self.decisions[decision] += result.returncode == 0
        self.bank.log(f'operator: {record} with the marker {marker[0]}: {result.stdout or result.stderr}'.strip())

    def remove_markers(self, markers):
        for marker in markers:
            self.bank.orders.sql(REMOVAL.replace("'ID'", f"'{marker}'"))
