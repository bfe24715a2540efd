using System.Globalization;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Tests.Fakes;
using Xunit.Abstractions;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

/// <summary>
/// Runs a script and stops the machine at every single call that changes the disk. Any subset of the unflushed data survives. After
/// recovery everything confirmed must exist, and the rest must match a state that the script has passed through.
/// </summary>
[Trait("Tier", "Full")]
public sealed class CrashPointTests(ITestOutputHelper output)
{
    private static readonly int RandomDisks = TestDepth.Of(gate: 2, whole: 6);

    /// <summary>The expected content of the disk: the applied transactions, the epochs, and the end of the log.</summary>
    private sealed record StoredState(string Applied, Zxid Last, int Accepted, int Current)
    {
        public static StoredState Of(FakeState state, Zxid last, int accepted, int current) =>
            new(string.Join(' ', state.Applied.Select(TextOf)), last, accepted, current);

        // TrimEnd would inspect the long padding character by character.
        private static string TextOf(KeyValuePair<long, string> txn) => string.Create(
            CultureInfo.InvariantCulture,
            $"{txn.Key:x}={txn.Value.AsSpan(0, txn.Value.LastIndexOfAnyExcept('x') + 1)}");
    }

    /// <summary>A run of the script. It tracks the states that a crash may leave on disk, and discards those that a confirmed write has ruled out.</summary>
    private sealed class ScriptRun
    {
        private readonly List<StoredState> _possible = [];
        private FakeState _state = new();
        private Zxid _last;
        private int _accepted;
        private int _current;

        public ScriptRun() => AddPossibleState();

        public IReadOnlyList<StoredState> Possible => _possible;

        public FakeState State => _state;

        /// <summary>The current state is durable: no older one may reappear.</summary>
        public void Confirm() => _possible.RemoveRange(0, _possible.Count - 1);

        public void Append(StorageHarness storageHarness, int epoch, uint from, uint to, int size = 40)
        {
            var txns = Range(epoch, from, to, size);

            // After a crash in the middle of a batch, each prefix may survive.
            foreach (var txn in txns)
            {
                _state.Apply(txn);
                _last = txn.Zxid;
                AddPossibleState();
            }

            storageHarness.AppendUnsynced(epoch, from, to, size);
        }

        public void Sync(StorageHarness storageHarness)
        {
            storageHarness.Storage.Sync();
            Confirm();
        }

        public void WriteEpochs(StorageHarness storageHarness, int accepted, int current)
        {
            _accepted = accepted;
            AddPossibleState();
            _current = current;
            AddPossibleState();
            storageHarness.WriteEpochs(accepted, current);
            Confirm();
        }

        /// <summary>Writes an epoch. The history before it, which was not flushed yet, must become durable first.</summary>
        public void WriteCurrentEpoch(StorageHarness storageHarness, int epoch)
        {
            _current = epoch;
            AddPossibleState();
            storageHarness.Execute(new ZabEffect.WriteCurrentEpoch(new Epoch(epoch), storageHarness.NextToken()));
            Confirm();
        }

        public void Truncate(StorageHarness storageHarness, Zxid keepUpTo)
        {
            // Segments are deleted one by one, newest first, so each end in between is possible.
            var full = _state;
            var ends = full.Applied.Keys.Where(z => z >= keepUpTo.Value).OrderDescending().ToArray();
            foreach (var end in ends)
            {
                _state = Prefix(full, end);
                _last = new Zxid(end);
                AddPossibleState();
            }

            if (ends.Length == 0 || ends[^1] != keepUpTo.Value)
            {
                _state = Prefix(full, keepUpTo.Value);
                _last = keepUpTo;
                AddPossibleState();
            }

            storageHarness.Truncate(keepUpTo);
            Confirm();
        }

        public void Install(StorageHarness storageHarness, Zxid zxid, FakeState leader)
        {
            _state = Prefix(leader, long.MaxValue);
            _last = zxid;
            AddPossibleState();
            storageHarness.Install(zxid, leader, perSlice: 2);
            Confirm();
        }

        private static FakeState Prefix(FakeState full, long end)
        {
            var state = new FakeState();
            foreach (var (zxid, _) in full.Applied.Where(p => p.Key <= end))
            {
                state.Apply(Txn(new Zxid(zxid), full.Applied[zxid].Length));
            }

            return state;
        }

        private void AddPossibleState() => _possible.Add(StoredState.Of(_state, _last, _accepted, _current));
    }

    private delegate void Script(StorageHarness storageHarness, ScriptRun scriptRun);

    private static readonly Dictionary<string, Script> Scripts = new()
    {
        ["appends over several segments"] = (storageHarness, scriptRun) =>
        {
            scriptRun.WriteEpochs(storageHarness, 1, 1);
            for (uint i = 1; i <= 45; i += 3)
            {
                scriptRun.Append(storageHarness, 1, i, i + 2, size: 700);
                scriptRun.Sync(storageHarness);
            }
        },
        ["batches larger than a segment"] = (storageHarness, scriptRun) =>
        {
            scriptRun.WriteEpochs(storageHarness, 1, 1);
            scriptRun.Append(storageHarness, 1, 1, 8, size: 900);
            scriptRun.Append(storageHarness, 1, 9, 12, size: 5000);
            scriptRun.Sync(storageHarness);
            scriptRun.Append(storageHarness, 1, 13, 13, size: 70_001);
            scriptRun.Append(storageHarness, 1, 14, 15);
            scriptRun.Sync(storageHarness);
        },
        ["epoch after epoch"] = (storageHarness, scriptRun) =>
        {
            for (var epoch = 1; epoch <= 3; epoch++)
            {
                scriptRun.WriteEpochs(storageHarness, epoch, epoch - 1);
                scriptRun.Append(storageHarness, epoch, 1, 3, size: 700);
                scriptRun.WriteCurrentEpoch(storageHarness, epoch);
                scriptRun.Append(storageHarness, epoch, 4, 6);
                scriptRun.Sync(storageHarness);
            }
        },
        ["truncations within a segment, over segments, to the very beginning"] = (storageHarness, scriptRun) =>
        {
            scriptRun.WriteEpochs(storageHarness, 9, 1);
            scriptRun.Append(storageHarness, 1, 1, 12, size: 900);
            scriptRun.Sync(storageHarness);
            scriptRun.Truncate(storageHarness, Z(1, 11));
            scriptRun.Append(storageHarness, 2, 1, 5, size: 900);
            scriptRun.Sync(storageHarness);
            scriptRun.Truncate(storageHarness, Z(1, 3));
            scriptRun.Append(storageHarness, 3, 1, 4, size: 900);
            scriptRun.Sync(storageHarness);
            scriptRun.Truncate(storageHarness, Z(1, 3));
            scriptRun.Append(storageHarness, 4, 1, 2);
            scriptRun.Sync(storageHarness);
            scriptRun.Truncate(storageHarness, Zxid.Zero);
            scriptRun.Append(storageHarness, 5, 1, 2);
            scriptRun.Sync(storageHarness);
        },
        ["snapshots, retention and purge"] = (storageHarness, scriptRun) =>
        {
            scriptRun.WriteEpochs(storageHarness, 1, 1);
            for (uint i = 1; i <= 36; i += 4)
            {
                scriptRun.Append(storageHarness, 1, i, i + 3, size: 900);
                scriptRun.Sync(storageHarness);
                storageHarness.Snapshot(zxid: Z(1, i + 1), perSlice: 5);
            }
        },
        ["one snapshot frees several segments"] = (storageHarness, scriptRun) =>
        {
            scriptRun.WriteEpochs(storageHarness, 1, 1);
            scriptRun.Append(storageHarness, 1, 1, 24, size: 900);
            scriptRun.Sync(storageHarness);
            storageHarness.Snapshot(zxid: Z(1, 20), perSlice: 8);
            storageHarness.Snapshot(zxid: Z(1, 21), perSlice: 8);
            scriptRun.Append(storageHarness, 1, 25, 26);
            scriptRun.Sync(storageHarness);
        },
        ["files of purged segments are reused, then truncated"] = (storageHarness, scriptRun) =>
        {
            // Files are reused only if the disk reports enough space.
            ((SimFileSystem)storageHarness.Files).Free = 1L << 30;
            scriptRun.WriteEpochs(storageHarness, 2, 1);
            scriptRun.Append(storageHarness, 1, 1, 14, size: 900);
            scriptRun.Sync(storageHarness);
            storageHarness.Snapshot(zxid: Z(1, 13), perSlice: 14);
            storageHarness.Snapshot(perSlice: 14);
            for (uint i = 15; i <= 31; i += 2)
            {
                scriptRun.Append(storageHarness, 1, i, i + 1, size: 850);
                scriptRun.Sync(storageHarness);
            }

            scriptRun.Truncate(storageHarness, Z(1, 27));
            scriptRun.Append(storageHarness, 2, 1, 2, size: 900);
            scriptRun.Sync(storageHarness);
            storageHarness.Storage.MarkDurable();
        },
        ["a truncation takes the snapshot with traces of what is cut"] = (storageHarness, scriptRun) =>
        {
            scriptRun.WriteEpochs(storageHarness, 2, 1);
            scriptRun.Append(storageHarness, 1, 1, 6, size: 900);
            scriptRun.Sync(storageHarness);
            storageHarness.Snapshot(perSlice: 3);
            scriptRun.Append(storageHarness, 1, 7, 12, size: 900);
            scriptRun.Sync(storageHarness);
            storageHarness.Snapshot(zxid: Z(1, 8), perSlice: 3);
            scriptRun.Truncate(storageHarness, Z(1, 9));
            scriptRun.Append(storageHarness, 2, 1, 3, size: 900);
            scriptRun.Sync(storageHarness);
        },
        ["an install replaces snapshots and log"] = (storageHarness, scriptRun) =>
        {
            scriptRun.WriteEpochs(storageHarness, 5, 1);
            scriptRun.Append(storageHarness, 1, 1, 9, size: 900);
            scriptRun.Sync(storageHarness);
            storageHarness.Snapshot(perSlice: 3);
            scriptRun.Append(storageHarness, 1, 10, 14, size: 900);
            scriptRun.Sync(storageHarness);
            var leader = new FakeState();
            Range(1, 1, 10).Concat(Range(3, 1, 20)).ToList().ForEach(leader.Apply);
            scriptRun.Install(storageHarness, Z(3, 15), leader);
            scriptRun.Append(storageHarness, 3, 16, 22);
            scriptRun.WriteEpochs(storageHarness, 5, 5);
            scriptRun.Append(storageHarness, 5, 1, 4);
            scriptRun.Sync(storageHarness);
            scriptRun.Install(storageHarness, Z(5, 9), leader);
        },
        ["marks"] = (storageHarness, scriptRun) =>
        {
            scriptRun.WriteEpochs(storageHarness, 1, 1);
            for (uint i = 1; i <= 5; i++)
            {
                scriptRun.Append(storageHarness, 1, i, i);
                scriptRun.Sync(storageHarness);
                storageHarness.Storage.MarkDurable();
            }
        },
    };

    public static TheoryData<string, bool> Cases()
    {
        var cases = new TheoryData<string, bool>();
        foreach (var name in Scripts.Keys)
        {
            cases.Add(name, false);
            cases.Add(name, true);
        }

        return cases;
    }

    public static TheoryData<string, bool, bool> CasesWithAndWithoutDirectIo()
    {
        var cases = new TheoryData<string, bool, bool>();
        foreach (var name in Scripts.Keys)
        {
            cases.Add(name, false, false);
            cases.Add(name, true, false);
            cases.Add(name, true, true);
        }

        return cases;
    }

    [Theory]
    [MemberData(nameof(CasesWithAndWithoutDirectIo))]
    public void Crash_at_any_disk_call_loses_no_confirmed_data(string name, bool spares, bool directIo)
    {
        var points = 0;
        for (var at = 1; ; at++, points++)
        {
            var files = new SimFileSystem();
            files.InjectFault(new SimFault(at));
            var scriptRun = RunScript(files, Scripts[name], spares, directIo);
            if (!files.FaultTriggered)
            {
                Verify(files, scriptRun.Possible, at, -1);
                break;
            }

            // The process ends, the machine continues: everything written is in the cache.
            for (var disk = 0; disk < RandomDisks; disk++)
            {
                Verify(files.LosePower(new Random((at * 1000) + disk)), scriptRun.Possible, at, disk);
            }

            files.KillProcess();
            Verify(files, scriptRun.Possible, at, -1);
        }

        output.WriteLine($"{points} crash points, {RandomDisks} disks each");
        Assert.True(points > 20);
    }

    [Theory]
    [MemberData(nameof(Cases))]
    public void Power_loss_and_crash_during_recovery_lose_no_confirmed_data(string name, bool spares)
    {
        var points = 0;
        for (var at = 1; ; at += TestDepth.Of(gate: 7, whole: 3))
        {
            var crashed = new SimFileSystem();
            crashed.InjectFault(new SimFault(at));
            var scriptRun = RunScript(crashed, Scripts[name], spares);
            if (!crashed.FaultTriggered)
            {
                break;
            }

            for (var within = 1; ; within++, points++)
            {
                var random = new Random((at * 1000) + within);
                var files = crashed.LosePower(random);
                if (!CrashDuringRecovery(files, within, spares))
                {
                    break;
                }

                Verify(files.LosePower(random), scriptRun.Possible, at, within);
                files.KillProcess();
                Verify(files, scriptRun.Possible, at, within);
            }
        }

        output.WriteLine($"{points} crash points within recoveries");
        Assert.True(points > 20);
    }

    [Theory]
    [MemberData(nameof(Cases))]
    public void Process_kill_and_crash_during_recovery_lose_no_confirmed_data(string name, bool spares)
    {
        var points = 0;
        for (var at = 1; ; at += TestDepth.Of(gate: 11, whole: 5))
        {
            for (var within = 1; ; within++, points++)
            {
                var files = new SimFileSystem();
                files.InjectFault(new SimFault(at));
                var scriptRun = RunScript(files, Scripts[name], spares);
                if (!files.FaultTriggered)
                {
                    Assert.True(points > 20);
                    output.WriteLine($"{points} crash points within recoveries of killed processes");
                    return;
                }

                files.KillProcess();
                if (!CrashDuringRecovery(files, within, spares))
                {
                    break;
                }

                for (var disk = 0; disk < RandomDisks / 2; disk++)
                {
                    Verify(files.LosePower(new Random((at * 1000) + (within * 10) + disk)), scriptRun.Possible, at, within);
                }
            }
        }
    }

    [Theory]
    [MemberData(nameof(Cases))]
    public void Disk_error_at_any_call_loses_no_confirmed_data(string name, bool spares)
    {
        for (var at = 1; ; at++)
        {
            var files = new SimFileSystem();
            files.InjectFault(new SimFault(at, "No space left on device", CountReads: true));
            var scriptRun = RunScript(files, Scripts[name], spares);
            if (!files.FaultTriggered)
            {
                break;
            }

            // After an immediate restart the cache may contain pages that could not be flushed. The data that recovery reports must be durable.
            files.KillProcess();
            Verify(files, scriptRun.Possible, at, -2);
        }
    }

    private static ScriptRun RunScript(SimFileSystem files, Script script, bool spares, bool directIo = true)
    {
        var scriptRun = new ScriptRun();
        StorageHarness? storageHarness = null;
        try
        {
            storageHarness = Open(files, Options with { DirectIo = directIo }, spares);
            script(storageHarness, scriptRun);
            storageHarness.Dispose();
        }
        catch (Exception e) when (e is SimulatedCrashException or StorageException && files.FaultTriggered)
        {
            // The fault has ended the script.
        }

        return scriptRun;
    }

    // Returns false if recovery ends before the given call.
    private static bool CrashDuringRecovery(SimFileSystem files, int at, bool spares)
    {
        files.InjectFault(new SimFault(at));
        try
        {
            Open(files, spares: spares).Dispose();
        }
        catch (SimulatedCrashException)
        {
        }

        return files.FaultTriggered;
    }

    private static void Verify(SimFileSystem files, IReadOnlyList<StoredState> possible, int at, int disk)
    {
        var context = $"crash at call {at}, disk {disk}";
        files.KillProcess();
        StoredState found;
        try
        {
            found = Recover(files);
        }
        catch (StorageException e)
        {
            throw new InvalidOperationException($"{context}: recovery refused: {e.Message}", e);
        }

        if (!possible.Contains(found))
        {
            Assert.Fail($"{context}: recovered {found}, expected one of\n{string.Join('\n', possible.TakeLast(20))}");
        }

        // The data that recovery reports is durable from then on.
        for (var loss = 0; loss < 2; loss++)
        {
            Assert.Equal(found, Recover(files.LosePower(new Random((at * 7) + loss))));
        }

        // The recovered log accepts further transactions.
        using (var storageHarness = Open(files))
        {
            var next = storageHarness.History.LastLogged;
            storageHarness.WriteEpochs(100, 100);
            storageHarness.Append(100, 1, 3, size: 900);
            Assert.Equal(next, storageHarness.History.LastLogged);
        }

        using var last = Open(files);
        Assert.Equal(Z(100, 3), last.History.LastLogged);
    }

    private static StoredState Recover(SimFileSystem files)
    {
        using var storageHarness = Open(files);
        return StoredState.Of(storageHarness.State, storageHarness.History.LastLogged, storageHarness.History.AcceptedEpoch.Value, storageHarness.History.CurrentEpoch.Value);
    }
}
