using System.Collections.Immutable;
using System.Globalization;
using System.Net;
using GrainKeeper.Silo.Membership;
using Microsoft.Extensions.Logging.Abstractions;
using Orleans;
using Orleans.Runtime;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests the membership in a store that loses writes.</summary>
public sealed class RepairingMembershipTableTests
{
    [Theory]
    [InlineData(0)]
    [InlineData(4)]
    public async Task Rows_lost_by_membership_store_are_rewritten_with_newer_version(int kept)
    {
        var lossyMembershipTable = new LossyMembershipTable();
        await using var first = await JoinAsync(lossyMembershipTable, 1);
        await using var second = await JoinAsync(lossyMembershipTable, 2);
        var before = lossyMembershipTable.At(kept);
        await using var third = await JoinAsync(lossyMembershipTable, 3);
        await StepAsync(third, 3, 1, SiloStatus.Dead);
        await using var again = await JoinAsync(lossyMembershipTable, 3, generation: 2);
        var seen = (await first.ReadAll()).Version.Version;
        await second.ReadAll();
        lossyMembershipTable.Restore(before);

        // Another silo starts before any server has read the table, and finds no other silos.
        await using var late = await JoinAsync(lossyMembershipTable, 4);
        var table = await first.ReadAll();
        Assert.True(table.Version.Version > seen, $"{table.Version.Version} after {seen}");
        Assert.Equal(["1@1 Active", "2@1 Active", "3@2 Active", "4@1 Active"], Living(table));
        foreach (var other in new[] { second, again, late })
        {
            Assert.Equal(Living(table), Living(await other.ReadAll()));
        }
    }

    [Fact]
    public async Task Lost_rows_of_restarted_or_stopped_silos_are_not_restored()
    {
        var lossyMembershipTable = new LossyMembershipTable();
        await using var first = await JoinAsync(lossyMembershipTable, 1);
        await using var second = await JoinAsync(lossyMembershipTable, 2);
        await using var third = await JoinAsync(lossyMembershipTable, 3);
        await StepAsync(third, 3, 1, SiloStatus.Dead);
        await first.ReadAll();
        lossyMembershipTable.Restore(lossyMembershipTable.At(0));
        await using var successor = await JoinAsync(lossyMembershipTable, 2, generation: 2);
        Assert.Equal(["1@1 Active", "2@2 Active"], Living(await first.ReadAll()));
    }

    [Theory]
    [InlineData(0, 6)]
    [InlineData(2, 6)]
    [InlineData(2, 4)]
    public async Task Repaired_table_is_newer_than_a_lost_one_that_arrived_by_gossip(int kept, int gossiped)
    {
        var store = new LossyMembershipTable();
        ClusterMembershipSnapshot? view = null;
        await using var first = await JoinAsync(store, 1, view: () => view);
        view = ViewOf(await first.ReadAll(), gossiped);
        store.Restore(store.At(kept));
        await using var second = await JoinAsync(store, 2);

        var table = await first.ReadAll();
        Assert.Equal(gossiped + 1, table.Version.Version);
        Assert.Equal(["1@1 Active", "2@1 Active"], Living(table));

        // Gossip that agrees with the store causes no write.
        await using var third = await JoinAsync(store, 3);
        view = ViewOf(await store.ReadAll(), gossiped + 3);
        Assert.Equal(gossiped + 3, (await first.ReadAll()).Version.Version);
    }

    private static ClusterMembershipSnapshot ViewOf(MembershipTableData table, int version) => new(
        table.Members.Select(m => m.Item1)
            .ToImmutableDictionary(e => e.SiloAddress, e => new ClusterMember(e.SiloAddress, e.Status, e.SiloName)),
        new MembershipVersion(version));

    private static string[] Living(MembershipTableData table) =>
        [.. table.Members.Select(m => m.Item1).Where(e => e.Status != SiloStatus.Dead).Select(e => $"{e.SiloAddress.Endpoint.Port}@{e.SiloAddress.Generation} {e.Status}").Order()];

    private static async Task<RepairingMembershipTable> JoinAsync(
        LossyMembershipTable lossyMembershipTable,
        int port,
        int generation = 1,
        Func<ClusterMembershipSnapshot?>? view = null)
    {
        var table = new RepairingMembershipTable(
            lossyMembershipTable, "the store", view ?? (() => null), NullLogger<RepairingMembershipTable>.Instance);

        // Writes directly to the store, because the table would start to read periodically.
        await lossyMembershipTable.InitializeMembershipTable(true);
        await StepAsync(table, port, generation, SiloStatus.Joining);
        await StepAsync(table, port, generation, SiloStatus.Active);
        return table;
    }

    // Does what Orleans does: reads the table, and writes its own row with the next version. Repeats this if another silo has written
    // first.
    private static async Task StepAsync(RepairingMembershipTable table, int port, int generation, SiloStatus status)
    {
        var address = SiloAddress.New(IPAddress.Loopback, port, generation);
        var entry = new MembershipEntry { SiloAddress = address, SiloName = $"{port}", HostName = "localhost", Status = status, SuspectTimes = [] };
        for (var written = false; !written;)
        {
            var read = await table.ReadAll();
            written = read.TryGet(address) is { } row ? await table.UpdateRow(entry, row.Item2, read.Version.Next()) : await table.InsertRow(entry, read.Version.Next());
        }
    }

    /// <summary>
    /// A table with the behavior of Redis and PostgreSQL: every change takes the next version, or has no effect. A null version means that
    /// the store is completely empty.
    /// </summary>
    private sealed class LossyMembershipTable : IMembershipTable
    {
        private readonly Lock _gate = new();
        private readonly List<ImmutableDictionary<SiloAddress, MembershipEntry>> _history = [ImmutableDictionary<SiloAddress, MembershipEntry>.Empty];
        private ImmutableDictionary<SiloAddress, MembershipEntry> _rows = ImmutableDictionary<SiloAddress, MembershipEntry>.Empty;
        private int? _version;

        /// <summary>Returns the content at a version.</summary>
        public (int? Version, ImmutableDictionary<SiloAddress, MembershipEntry> Rows) At(int version) => (version == 0 ? null : version, _history[version]);

        public void Restore((int? Version, ImmutableDictionary<SiloAddress, MembershipEntry> Rows) earlier)
        {
            lock (_gate)
            {
                (_version, _rows) = earlier;
            }
        }

        public Task InitializeMembershipTable(bool tryInitTableVersion)
        {
            lock (_gate)
            {
                _version ??= 0;
                return Task.CompletedTask;
            }
        }

        public Task<MembershipTableData> ReadAll()
        {
            lock (_gate)
            {
                var version = _version ?? 0;
                return Task.FromResult(new MembershipTableData(
                    [.. _rows.Values.Select(e => Tuple.Create(EnsembleMembershipTable.Copy(e), "row"))], new TableVersion(version, version.ToString(CultureInfo.InvariantCulture))));
            }
        }

        public Task<bool> InsertRow(MembershipEntry entry, TableVersion tableVersion) => WriteAsync(entry, tableVersion, exists: false);

        public Task<bool> UpdateRow(MembershipEntry entry, string etag, TableVersion tableVersion) => WriteAsync(entry, tableVersion, exists: true);

        public Task<MembershipTableData> ReadRow(SiloAddress key) => throw new NotSupportedException();

        public Task UpdateIAmAlive(MembershipEntry entry) => throw new NotSupportedException();

        public Task CleanupDefunctSiloEntries(DateTimeOffset beforeDate) => throw new NotSupportedException();

        public Task DeleteMembershipTableEntries(string clusterId) => throw new NotSupportedException();

        private Task<bool> WriteAsync(MembershipEntry entry, TableVersion next, bool exists)
        {
            lock (_gate)
            {
                if (_version != next.Version - 1 || _rows.ContainsKey(entry.SiloAddress) != exists)
                {
                    return Task.FromResult(false);
                }

                _version = next.Version;
                _rows = _rows.SetItem(entry.SiloAddress, EnsembleMembershipTable.Copy(entry));
                _history.Add(_rows);
                return Task.FromResult(true);
            }
        }
    }
}
