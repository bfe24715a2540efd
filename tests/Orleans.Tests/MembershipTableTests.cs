using System.Net;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Orleans.Clustering;
using GrainKeeper.Orleans.Nodes;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Tests the requirements of Orleans for a membership table and a gateway list.</summary>
[Collection(nameof(GrainKeeperFixture))]
public sealed class MembershipTableTests(GrainKeeperFixture grainKeeperFixture) : IAsyncLifetime
{
    private static readonly DateTime _now = new(2026, 5, 4, 3, 2, 1, DateTimeKind.Utc);

    private readonly MembershipTableReader _nodes = new(grainKeeperFixture.NewNodes());
    private int _generation;
    private GrainKeeperMembershipTable _table = null!;

    public async Task InitializeAsync()
    {
        _table = NewTable();
        await _table.InitializeMembershipTableAsync(true);
    }

    public Task DisposeAsync() => Task.CompletedTask;

    [Fact]
    public async Task New_membership_table_is_empty_and_survives_second_initialization()
    {
        var first = await _table.ReadAllAsync();
        await NewTable().InitializeMembershipTableAsync(true);
        Assert.Equal((0, 0), (first.Version.Version, first.Members.Count));
        Assert.Equal(first.Version, (await _table.ReadAllAsync()).Version);
    }

    [Fact]
    public async Task Initialization_below_a_missing_chroot_names_the_command_that_creates_it()
    {
        var options = grainKeeperFixture.Server.ClientOptions;
        var chroot = $"/missing-{Guid.NewGuid():N}";
        await using var client = await GrainKeeperClient.ConnectAsync(options with { Servers = options.Servers with { Chroot = chroot } });
        var nodes = new MembershipTableReader(new ProviderNamespace(client, "/orleans/clusters/c", null));
        var error = await Assert.ThrowsAsync<NoNodeException>(() => new GrainKeeperMembershipTable(nodes, _ => nodes).InitializeMembershipTableAsync(true));
        Assert.Contains($"'gk --server {options.Servers} create --parents {chroot}'", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Membership_row_is_inserted_once_and_only_with_next_table_version()
    {
        var empty = (await _table.ReadAllAsync()).Version;
        var silo = Silo(SiloStatus.Joining);
        silo.SuspectTimes = [Tuple.Create(Silo(SiloStatus.Active).SiloAddress, _now), Tuple.Create(Silo(SiloStatus.Active).SiloAddress, _now.AddMilliseconds(1.5))];
        (silo.RoleName, silo.FaultZone, silo.UpdateZone) = ("role", 3, 4);
        Assert.True(await _table.InsertRowAsync(silo, empty.Next()));

        var row = await NewTable().ReadRowAsync(silo.SiloAddress);
        Assert.Equal((1, silo.ToFullString()), (row.Version.Version, Assert.Single(row.Members).Item1.ToFullString()));
        Assert.NotEqual(empty.VersionEtag, row.Version.VersionEtag);

        Assert.False(await _table.InsertRowAsync(silo, row.Version.Next()), "the row already exists");
        Assert.False(await _table.InsertRowAsync(Silo(SiloStatus.Joining), empty.Next()), "the table has another version by now");
        Assert.Empty((await _table.ReadRowAsync(Silo(SiloStatus.Joining).SiloAddress)).Members);
        var all = await _table.ReadAllAsync();
        Assert.Equal((row.Version, 1), (all.Version, all.Members.Count));
    }

    [Fact]
    public async Task Membership_row_is_updated_only_with_current_row_and_table_versions()
    {
        var silo = Silo(SiloStatus.Joining);
        await _table.InsertRowAsync(silo, (await _table.ReadAllAsync()).Version.Next());
        var before = await _table.ReadRowAsync(silo.SiloAddress);
        silo.Status = SiloStatus.Active;
        Assert.False(await _table.UpdateRowAsync(silo, "0-none", before.Version.Next()), "another ETag");
        Assert.False(await _table.UpdateRowAsync(Silo(SiloStatus.Active), before.Members[0].Item2, before.Version.Next()), "no such silo");
        Assert.True(await _table.UpdateRowAsync(silo, before.Members[0].Item2, before.Version.Next()));

        var after = await NewTable().ReadRowAsync(silo.SiloAddress);
        Assert.Equal((2, SiloStatus.Active), (after.Version.Version, after.Members[0].Item1.Status));
        Assert.NotEqual(before.Members[0].Item2, after.Members[0].Item2);
        Assert.False(await _table.UpdateRowAsync(silo, before.Members[0].Item2, after.Version.Next()), "the row has changed");
        Assert.False(await _table.UpdateRowAsync(silo, after.Members[0].Item2, before.Version.Next()), "the table has changed");
        Assert.Equal(after.Version, (await _table.ReadAllAsync()).Version);
    }

    [Fact]
    public async Task Concurrent_silo_starts_insert_all_rows_and_read_consistent_tables()
    {
        await Task.WhenAll(Enumerable.Range(0, 20).Select(async _ =>
        {
            var (table, silo) = (NewTable(), Silo(SiloStatus.Joining));
            MembershipTableData seen;
            do
            {
                seen = await table.ReadAllAsync();
                Assert.Equal(seen.Version.Version, seen.Members.Count);
            }
            while (!await table.InsertRowAsync(silo, seen.Version.Next()));
        }));
        var all = await _table.ReadAllAsync();
        Assert.Equal((20, 20), (all.Version.Version, all.Members.Count));
    }

    [Fact]
    public async Task IAmAlive_update_keeps_row_and_table_versions()
    {
        var silo = Silo(SiloStatus.Active);
        await _table.InsertRowAsync(silo, (await _table.ReadAllAsync()).Version.Next());
        var before = await _table.ReadRowAsync(silo.SiloAddress);
        for (var minute = 1; minute <= 2; minute++)
        {
            await _table.UpdateIAmAliveAsync(new MembershipEntry { SiloAddress = silo.SiloAddress, IAmAliveTime = _now.AddMinutes(minute) });
            var after = await _table.ReadAllAsync();
            Assert.Equal((before.Version, before.Members[0].Item2, _now.AddMinutes(minute)), (after.Version, after.Members[0].Item2, after.Members[0].Item1.IAmAliveTime));
        }
    }

    [Fact]
    public async Task Cleanup_removes_old_rows_of_dead_silos_only()
    {
        MembershipEntry[] staying =
        [
            .. Enum.GetValues<SiloStatus>().Where(s => s != SiloStatus.Dead).Select(s => Silo(s)),
            Silo(SiloStatus.Dead, 9),
            Suspected(Silo(SiloStatus.Dead)),
        ];
        foreach (var silo in staying.Append(Silo(SiloStatus.Dead)))
        {
            Assert.True(await _table.InsertRowAsync(silo, (await _table.ReadAllAsync()).Version.Next()));
        }

        await _table.CleanupDefunctSiloEntriesAsync(_now.AddDays(8));
        Assert.Equal(staying.Select(s => s.SiloAddress).Order(), (await NewTable().ReadAllAsync()).Members.Select(m => m.Item1.SiloAddress).Order());

        static MembershipEntry Suspected(MembershipEntry silo)
        {
            silo.SuspectTimes = [Tuple.Create(silo.SiloAddress, _now.AddDays(9))];
            return silo;
        }
    }

    [Fact]
    public async Task Deleting_membership_table_of_one_cluster_keeps_other_tables()
    {
        var other = new MembershipTableReader(grainKeeperFixture.NewNodes());
        var table = new GrainKeeperMembershipTable(other, _ => _nodes);
        await table.InitializeMembershipTableAsync(true);
        await _table.InsertRowAsync(Silo(SiloStatus.Active), (await _table.ReadAllAsync()).Version.Next());
        await _table.UpdateIAmAliveAsync(Silo(SiloStatus.Active));
        await table.DeleteMembershipTableEntriesAsync("this one");
        Assert.Null(await grainKeeperFixture.Client.ExistsAsync(_nodes.Nodes.RootPath));
        Assert.Empty((await table.ReadAllAsync()).Members);
    }

    [Fact]
    public async Task Gateway_list_contains_active_silos_with_gateway_port_and_follows_changes()
    {
        using var gateways = new GrainKeeperGatewayListProvider(_nodes, NullLogger<GrainKeeperGatewayListProvider>.Instance);
        await gateways.InitializeGatewayListProvider();
        Assert.Empty(await gateways.GetGateways());
        var active = Silo(SiloStatus.Active);
        var hidden = Silo(SiloStatus.Active);
        hidden.ProxyPort = 0;
        foreach (var silo in new[] { Silo(SiloStatus.Joining), active, hidden, Silo(SiloStatus.Dead) })
        {
            Assert.True(await _table.InsertRowAsync(silo, (await _table.ReadAllAsync()).Version.Next()));
        }

        await Eventually.Is(async () => (await gateways.GetGateways()).Count > 0, "a gateway in the list", 30_000);
        Assert.Equal([$"gwy.tcp://127.0.0.1:30000/{active.SiloAddress.Generation}"], (await gateways.GetGateways()).Select(g => g.ToString()));

        // The rows that were inserted after the active silo also invalidate the cached list, and their notifications may arrive a moment later.
        await Eventually.Is(async () => ReferenceEquals(await gateways.GetGateways(), await gateways.GetGateways()), "a list that is kept while nothing changes");
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Nodes_that_a_restore_brings_back_are_ignored_and_deleted_by_the_next_change(bool joins)
    {
        var (client, silo) = (_nodes.Nodes.Client, Silo(SiloStatus.Active));
        var backups = new List<TreeOperation>();
        Assert.True(await _table.InsertRowAsync(silo, (await _table.ReadAllAsync()).Version.Next()));
        for (var version = 2; version <= 10; version++)
        {
            await foreach (var name in client.GetChildNamesAsync(_nodes.SilosPath))
            {
                var path = $"{_nodes.SilosPath}/{name}";
                backups.Add(new TreeOperation.Create(path, (await client.GetDataAsync(path)).Data));
            }

            var read = await _table.ReadAllAsync();
            silo.Status = version == 10 ? SiloStatus.Dead : SiloStatus.Active;
            Assert.True(await _table.UpdateRowAsync(silo, read.Members[0].Item2, read.Version.Next()));
        }

        Assert.True((await client.TryMultiAsync(backups)).Succeeded);
        var restored = await _table.ReadAllAsync();
        Assert.Equal((10, SiloStatus.Dead), (restored.Version.Version, Assert.Single(restored.Members).Item1.Status));

        await (joins
            ? _table.InsertRowAsync(Silo(SiloStatus.Joining), restored.Version.Next())
            : _table.CleanupDefunctSiloEntriesAsync(_now.AddDays(1)));
        var left = (await client.GetChildrenAsync(_nodes.SilosPath)).Names;
        Assert.Equal(joins ? [10, 11, 11] : [10], left.Select(n => MembershipNodeName.Parse(n)!.Value.Version).Order());
    }

    private GrainKeeperMembershipTable NewTable() => new(new MembershipTableReader(_nodes.Nodes), _ => _nodes);

    private MembershipEntry Silo(SiloStatus status, int day = 0) => new()
    {
        SiloAddress = SiloAddress.New(IPAddress.Loopback, 11_111, Interlocked.Increment(ref _generation)),
        Status = status,
        SiloName = "silo",
        HostName = "host",
        ProxyPort = 30_000,
        StartTime = _now,
        IAmAliveTime = _now.AddDays(day),
    };
}
