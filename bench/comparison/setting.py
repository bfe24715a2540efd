"""How one run measures: directories, ports and scale."""
import os
from dataclasses import dataclass, field


@dataclass(frozen=True)
class Setting:
    root: str
    directory: str
    base: int
    rounds: int | None
    quick: bool
    missing: list = field(default_factory=list)  # servers that are not installed
    tick: int = 2000
    steady_minutes: int = 10
    builds: bool = True
    other: str | None = None  # another checkout, whose servers and clients are measured instead
    seconds: float | None = None  # replaces the duration of each figure of transactions
    warmup: float | None = None  # replaces the duration for which a group of those rows warms up

    @property
    def checkout(self):
        return self.other or self.root

    @property
    def server(self):
        return f'{self.checkout}/src/Silo/bin/Release/net10.0/GrainKeeper.Silo'

    @property
    def service(self):
        return f'{self.checkout}/artifacts/bench/service/GrainKeeper.Benchmarks.Service.dll'

    @property
    def tools(self):
        return os.path.join(self.root, 'artifacts', 'bench')

    @property
    def benchmarks(self):
        return f'{self.checkout}/bench/GrainKeeper.Benchmarks/bin/Release/net10.0/GrainKeeper.Benchmarks.dll'

    def rounds_of(self, usual):
        return self.rounds or self.scale(usual, 1)

    def scale(self, full, quick):
        return quick if self.quick else full
