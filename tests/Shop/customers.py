"""The load on the shop, and the answers that it has received."""
import collections
import contextlib
import itertools
import json
import random
import threading
import time

from installation import EARLY_REGULARS, ITEMS, start_thread


class Customers:
    def __init__(self, shop, seed):
        self.shop, self.random, self.ids = shop, random.Random(seed), itertools.count()
        self.orders, self.amounts, self.attempts, self.errors = {}, {}, collections.Counter(), collections.Counter()
        self.unanswered, self.are_awake, self.regulars = set(), True, EARLY_REGULARS

    @contextlib.contextmanager
    def ordering(self, callers, pause, **fixed):
        """Sends orders during the block. The last ones may still be unanswered afterwards."""
        def repeat():
            while not ended.wait(self.random.uniform(0, 2 * pause)):
                if self.are_awake:
                    self.order(**fixed)

        ended = threading.Event()
        for _ in range(callers):
            start_thread(repeat)
        try:
            yield
        finally:
            ended.set()

    def order(self, host='proxy', **fixed):
        """Gives up if the first attempt is refused, and otherwise repeats the order until it is accepted."""
        key, regular = next(self.ids), self.random.choice(self.regulars)
        customer, account = self.random.choice([(regular, regular), (f'guest{key}', 'guests')])
        order = self.orders[key] = {
            'id': key, 'customer': customer, 'account': account, 'item': self.random.randrange(ITEMS),
            'count': self.random.randint(1, 9), 'note': 'n' * self.random.randrange(300), 'delay': 0.02} | fixed
        self.unanswered.add(key)
        while True:
            self.attempts[key] += 1
            status, text = self.shop.request(host, '/orders', order)
            answer = json.loads(text) if status == 200 else {'outcome': 'unknown', 'error': f'HTTP {status}'}
            if answer['outcome'] == 'accepted':
                self.amounts[key] = answer['amount']
                break
            self.errors[answer['error']] += 1
            if answer['outcome'] == 'refused' and self.attempts[key] == 1:
                break
            host = 'proxy'
            time.sleep(1)
        self.unanswered.remove(key)
