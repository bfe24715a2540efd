using System.Globalization;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Transactions.Acceptors;
using GrainKeeper.Storage.Tests.Fakes;

namespace GrainKeeper.Storage.Tests.Acceptors;

/// <summary>Tests that an acceptor's promises survive every crash, and that damaged data is never accepted as promises.</summary>
public sealed class AcceptorLogTests
{
    private const string Directory = "/acceptor";
    private static readonly TransactionDescriptor Descriptor = new(CommitProtocol.PaxosCommit, [new ParticipantId("tree.root")], 1) { Sites = [3] };

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Crash_at_any_disk_call_loses_no_confirmed_record_and_adds_none()
    {
        for (var call = 1; ; call++)
        {
            var files = new SimFileSystem();
            files.InjectFault(new SimFault(call));
            var confirmed = new Dictionary<TransactionRoleKey, int>();
            var attempted = new Dictionary<TransactionRoleKey, int>();
            var forgotten = new HashSet<TransactionRoleKey>();
            try
            {
                await ScriptAsync(files, confirmed, attempted, forgotten);
            }
            catch (SimulatedCrashException)
            {
                // The crash occurred while the log was opened.
            }

            if (!files.FaultTriggered)
            {
                Assert.InRange(call, 60, 10_000);
                return;
            }

            for (var disk = 0; disk < TestDepth.Of(gate: 2, whole: 6); disk++)
            {
                var after = files.LosePower(new Random((call * 31) + disk));
                await using var log = Open(after);
                var found = Stored(log).ToDictionary(s => s.Key, s => s.Records.Count);
                foreach (var (key, count) in confirmed)
                {
                    Assert.True(forgotten.Contains(key) || found.GetValueOrDefault(key) >= count, $"call {call}, disk {disk}: {key} has {found.GetValueOrDefault(key)} records, {count} were confirmed");
                }

                Assert.All(found, f => Assert.InRange(f.Value, 1, attempted[f.Key]));

                // The recovered log accepts further records.
                Assert.True(await log.WriteAsync(1, Entry(99, 1)));
            }
        }
    }

    [Theory]
    [InlineData(10)]
    [InlineData(200)]
    public async Task Age_of_a_decision_survives_a_restart_and_a_rewrite(int marks)
    {
        var (files, key) = (new SimFileSystem(), new TransactionRoleKey(Id(1), TransactionRole.Acceptor(1)));
        await using (var log = Open(files))
        {
            var decided = new TransactionRecord.Decided(Decision.Commit, Descriptor, string.Empty);
            await log.WriteAsync(1, new(key.Id, key.Role, decided));
            Enumerable.Repeat(AgeMark.Of(5_000), marks).ToList().ForEach(mark => log.Forget(1, mark));
            await log.WriteAsync(1, Entry(2, 1));
        }

        await using var restarted = Open(files);

        Assert.InRange(restarted.CopyRecords().AgeOf(key), (marks * 5_000) - 12_000, (marks - 1) * 5_000);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Torn_last_frame_is_discarded()
    {
        var files = new SimFileSystem();
        await using (var log = Open(files))
        {
            await log.WriteAsync(1, Entry(1, 1));
            await log.WriteAsync(1, Entry(2, 1));
        }

        var path = Assert.Single(files.List(Directory), n => Path.GetExtension(n) == ".log");
        var whole = files.ReadAll(Path.Combine(Directory, path));
        var shorter = Stored(files).Length;
        Assert.Equal(2, shorter);
        var last = 0;
        for (var length = whole.Length - 1; length > 0 && Count(whole[..length]) is var found && found > 0; length--)
        {
            Assert.InRange(found, 1, 1);
            last = length;
        }

        Assert.InRange(whole.Length - last, 40, whole.Length);

        // A torn write may also have written its length but not its bytes.
        var zeros = (byte[])whole.Clone();
        Array.Clear(zeros, whole.Length - 30, 30);
        Assert.Equal(1, Count(zeros));
    }

    [Fact]
    public async Task Damage_before_an_intact_frame_is_rejected()
    {
        var files = new SimFileSystem();
        await using (var log = Open(files))
        {
            for (var i = 1; i <= 3; i++)
            {
                await log.WriteAsync(1, Entry(i, 1));
            }
        }

        var path = Path.Combine(Directory, Assert.Single(files.List(Directory), n => Path.GetExtension(n) == ".log"));
        var whole = files.ReadAll(path);
        var frame = (whole.Length - 28) / 3;
        for (var at = 0; at < whole.Length - frame - 8; at += 3)
        {
            var damaged = (byte[])whole.Clone();
            damaged[at] ^= 0x10;
            files.Overwrite(path, damaged);
            var error = Assert.ThrowsAny<StorageException>(() => Open(files));
            Assert.True(error is StorageCorruptException or WrongDirectoryException, error.Message);
        }
    }

    [Fact]
    public async Task Lost_end_or_horizon_makes_earlier_promises_unknown()
    {
        var files = new SimFileSystem();
        var path = Path.Combine(Directory, "acceptor-0000000000000001.log");
        await Open(files).DisposeAsync();
        var empty = files.ReadAll(path);
        await using (var log = Open(files))
        {
            await log.WriteAsync(1, Entry(1, 1));
        }

        files.Remove(Path.Combine(Directory, "horizon"));
        Assert.Null(AcceptorHorizonFile.Read(files, Directory).Root);

        AcceptorHorizonFile.Write(files, Directory, AcceptorHorizon.Complete);
        files.Overwrite(path, empty);
        Assert.Throws<StorageCorruptException>(() => Open(files));
        files.Remove(Path.Combine(Directory, "extent"));
        Assert.Throws<StorageCorruptException>(() => Open(files));
        AcceptorLogFile.SetAside(files, Directory);
        Assert.Empty(Stored(files));
        Assert.Null(AcceptorHorizonFile.Read(files, Directory).Root);
    }

    [Theory]
    [InlineData("7\n", 7L)]
    [InlineData("7\nan unknown line\n", null)]
    public void Horizon_counts_only_if_all_its_lines_are_understood(string text, long? root)
    {
        var files = new SimFileSystem();

        SmallFiles.Horizon.Write(files, Directory, text);

        Assert.Equal(root, AcceptorHorizonFile.Read(files, Directory).Root?.Value);
    }

    [Fact]
    public async Task Disk_error_is_reported_and_no_later_write_is_confirmed()
    {
        var files = new SimFileSystem();
        Exception? failure = null;
        await using var log = Open(files, e => failure = e);
        Assert.True(await log.WriteAsync(1, Entry(1, 1)));
        files.InjectFault(new SimFault(1, "Input/output error"));
        Assert.False(await log.WriteAsync(1, Entry(2, 1)));
        Assert.NotNull(failure);
        Assert.False(await log.WriteAsync(1, Entry(3, 1)));
        Assert.Null(await log.ReadAsync(1, new TransactionRoleKey(Id(1), TransactionRole.Acceptor(1))));
    }

    [Fact]
    public async Task Full_disk_rejects_writes_until_space_is_available_and_loses_no_record()
    {
        var files = new SimFileSystem();
        await using (var log = Open(files, e => Assert.Fail(e.Message)))
        {
            Assert.True(await log.WriteAsync(1, Entry(1, 1)));
            Assert.True(await log.WriteAsync(1, Entry(2, 1)));
            files.InjectFault(new SimFault(1, SimFault.NoSpace));
            log.Forget(1, new TransactionRoleKey(Id(1), TransactionRole.Acceptor(1)));
            Assert.Equal(0, await CountOfAsync(log, 3));
            Assert.True(files.FaultTriggered);
            files.InjectFault(new SimFault(1, SimFault.NoSpace));
            Assert.False(await log.WriteAsync(1, Entry(3, 1)));
            Assert.Equal((1, 1, 0), (await CountOfAsync(log, 1), await CountOfAsync(log, 2), await CountOfAsync(log, 3)));
            Assert.True(await log.WriteAsync(1, Entry(4, 1)));
            Assert.Equal((0, 1, 0), (await CountOfAsync(log, 1), await CountOfAsync(log, 2), await CountOfAsync(log, 3)));
        }

        Assert.Equal([Id(2), Id(4)], Stored(files).Select(s => s.Key.Id).Order());
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Full_disk_at_any_write_rejects_at_most_one_record_and_keeps_the_log_open()
    {
        for (var call = 1; ; call++)
        {
            var files = new SimFileSystem();
            Exception? failure = null;
            var refused = 0;
            await using (var log = Open(files, e => failure = e))
            {
                files.InjectFault(new SimFault(call, SimFault.NoSpace));
                for (var i = 1; i <= 60; i++)
                {
                    refused += await log.WriteAsync(1, Entry(i, 1)) ? 0 : 1;
                    log.Forget(1, new TransactionRoleKey(Id(i), TransactionRole.Acceptor(1)));
                }
            }

            if (!files.FaultTriggered)
            {
                Assert.Contains(files.Trace, t => t.Contains(" create acceptor", StringComparison.Ordinal));
                return;
            }

            var struck = files.Trace.Single(t => t.StartsWith(string.Create(CultureInfo.InvariantCulture, $"{call} "), StringComparison.Ordinal));
            if (struck.Contains(" write ", StringComparison.Ordinal) || struck.Contains(" create ", StringComparison.Ordinal))
            {
                Assert.True(failure is null, $"{struck} ends the server");
                Assert.InRange(refused, 0, 1);
                Assert.InRange(Stored(files).Length, 0, 1);
            }
        }
    }

    [Fact]
    public async Task Opening_the_log_twice_or_for_another_server_is_rejected()
    {
        var files = new SimFileSystem();
        await using (Open(files))
        {
            Assert.Throws<DirectoryInUseException>(() => Open(files));
        }

        var error = Assert.Throws<WrongDirectoryException>(() => AcceptorLog.Open(files, Directory, "cluster", new ServerId(4), _ => { }));
        Assert.Contains("belongs to cluster cluster, server 3, but this server is cluster cluster, server 4", error.Message, StringComparison.Ordinal);
    }

    private static async Task<int> CountOfAsync(AcceptorLog log, int transaction) => (await log.ReadAsync(1, new TransactionRoleKey(Id(transaction), TransactionRole.Acceptor(1))))!.Count;

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Records_that_were_read_after_a_kill_survive_a_power_failure()
    {
        for (var call = 1; ; call += TestDepth.Stride(3))
        {
            var files = new SimFileSystem();
            files.InjectFault(new SimFault(call));
            Assert.True(await Record.ExceptionAsync(() => ScriptAsync(files, [], [], [])) is null or SimulatedCrashException);
            if (!files.FaultTriggered)
            {
                return;
            }

            files.KillProcess();
            await using var log = Open(files);
            for (var disk = 0; disk < TestDepth.Of(gate: 2, whole: 6); disk++)
            {
                Assert.Equal(
                    Describe(Stored(log)),
                    Describe(Stored(files.LosePower(new Random((call * 31) + disk)))));
            }
        }

        static IEnumerable<string> Describe(IEnumerable<StoredTransactionRole> roles) => roles.Select(role => $"{role.Key}: {role.Records.Count}").Order(StringComparer.Ordinal);
    }

    [Fact]
    public async Task Promise_that_a_killed_process_has_not_flushed_is_durable_once_it_was_read()
    {
        var files = new SimFileSystem();
        await using (var killed = Open(files))
        {
            // The first call writes the frame, and the second would flush it.
            files.InjectFault(new SimFault(2));
            Assert.False(await killed.WriteAsync(1, Entry(1, 1)));
        }

        files.KillProcess();
        await using var log = Open(files);

        Assert.Single(Stored(log));
        Assert.All(Enumerable.Range(0, 20), seed => Assert.Single(Stored(files.LosePower(new Random(seed)))));
    }

    [Fact]
    public void File_of_a_killed_rewrite_is_durable_before_the_old_one_is_deleted()
    {
        AcceptorLogOperation[] promise = [AcceptorLogOperation.Write(Entry(1, 1))];
        var files = new SimFileSystem();
        for (var call = 1; call == 1 || files.FaultTriggered; call++)
        {
            files = new SimFileSystem();
            using var old = AcceptorLogFile.Open(files, Directory, "owner", _ => 0);
            Assert.True(old.TryWrite(promise));
            files.InjectFault(new SimFault(call));
            var error = Record.Exception(
                () => AcceptorLogFile.Replace(files, Directory, "owner", old, promise).Dispose());
            Assert.True(error is null or SimulatedCrashException);

            files.KillProcess();

            Assert.Equal(1, Read(files));
            Assert.All(Enumerable.Range(0, 64), seed => Assert.Equal(1, Read(files.LosePower(new Random(seed)))));
        }

        static int Read(SimFileSystem files)
        {
            var operations = 0;
            AcceptorLogFile.Open(files, Directory, "owner", _ => operations++).Dispose();
            return operations;
        }
    }

    [Fact]
    public async Task Rejected_frame_and_log_that_is_set_aside_do_not_return_after_a_power_failure()
    {
        var files = new SimFileSystem();
        await using (var log = Open(files))
        {
            files.InjectFault(new SimFault(1, SimFault.NoSpace));
            Assert.False(await log.WriteAsync(1, Entry(1, 1)));
            files.AssertDurable();
        }

        AcceptorLogFile.SetAside(files, Directory);
        files.AssertDurable();
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task New_log_opens_after_a_power_failure_although_the_earlier_one_was_longer()
    {
        var files = new SimFileSystem();
        for (var call = 1; call == 1 || files.FaultTriggered; call++)
        {
            await using (var earlier = Open(files = new SimFileSystem()))
            {
                await earlier.WriteAsync(1, Entry(1, 1));
            }

            AcceptorLogFile.SetAside(files, Directory);
            files.InjectFault(new SimFault(call));
            Assert.True(Record.Exception(() => Stored(files)) is null or SimulatedCrashException);

            Assert.All(Enumerable.Range(0, 20), seed => Assert.Empty(Stored(files.LosePower(new Random(seed)))));
        }
    }

    private static AcceptorLog Open(SimFileSystem files, Action<Exception>? fail = null) => AcceptorLog.Open(files, Directory, "cluster", new ServerId(3), fail ?? (_ => { }), rewriteAbove: 2_000);

    private static StoredTransactionRole[] Stored(AcceptorLog log) =>
        [.. log.CopyRecords().Snapshot().Select(StoredTransactionRole.Of)];

    private static StoredTransactionRole[] Stored(SimFileSystem files)
    {
        var log = Open(files);
        try
        {
            return Stored(log);
        }
        finally
        {
            log.DisposeAsync().AsTask().Wait();
        }
    }

    /// <returns>The number of parties found; 0 if the file is rejected.</returns>
    private static int Count(byte[] content)
    {
        var files = new SimFileSystem();
        files.Overwrite(Path.Combine(Directory, "acceptor-0000000000000001.log"), content);
        try
        {
            return Stored(files).Length;
        }
        catch (StorageCorruptException)
        {
            return 0;
        }
    }

    private static async Task ScriptAsync(SimFileSystem files, Dictionary<TransactionRoleKey, int> confirmed, Dictionary<TransactionRoleKey, int> attempted, HashSet<TransactionRoleKey> forgotten)
    {
        await using var log = Open(files);
        attempted[new TransactionRoleKey(Id(99), TransactionRole.Acceptor(1))] = 1;
        for (var i = 1; i <= 40; i++)
        {
            var entry = Entry((i / 2) + 1, i);
            var key = new TransactionRoleKey(entry.Id, entry.Role);
            attempted[key] = attempted.GetValueOrDefault(key) + 1;
            if (await log.WriteAsync(1, entry))
            {
                confirmed[key] = confirmed.GetValueOrDefault(key) + 1;
            }

            if (i % 4 == 0)
            {
                var over = new TransactionRoleKey(Id(i / 4), TransactionRole.Acceptor(1));
                forgotten.Add(over);
                log.Forget(1, over);
            }
        }
    }

    private static TransactionId Id(int number) => new("root", 7, number);

    private static KeyedTransactionRecord Entry(int transaction, int round) =>
        new(Id(transaction), TransactionRole.Acceptor(1), new TransactionRecord.Promised(new Ballot(round, 1, 5), Descriptor));
}
