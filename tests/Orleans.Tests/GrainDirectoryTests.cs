using System.Text;
using GrainKeeper.Orleans.Directories;
using GrainKeeper.Orleans.Nodes;
using Microsoft.Extensions.Logging.Abstractions;
using Orleans.GrainDirectory;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Tests the requirements of Orleans for a grain directory.</summary>
[Collection(nameof(GrainKeeperFixture))]
public sealed class GrainDirectoryTests(GrainKeeperFixture grainKeeperFixture)
{
    private const string Name = "name with / in it";

    private readonly ClusterMembership _silos = new([.. Enumerable.Range(1, 8).Select(Silo)]);
    private readonly ProviderNamespace _nodes = grainKeeperFixture.NewNodes();

    private IGrainDirectory Directory => field ??= NewDirectory(_silos);

    [Fact]
    public async Task First_registered_grain_address_is_kept_until_it_is_unregistered()
    {
        var (first, second) = (Address(1), Address(2));
        Assert.Null(await Directory.Lookup(first.GrainId));
        Assert.Equal(first, await Directory.Register(first));
        Assert.Equal(first, await Directory.Register(second));
        Assert.Equal(first, await Directory.Register(second, Address(1)));
        var found = await Directory.Lookup(first.GrainId);
        Assert.Equal((first, first.MembershipVersion), (found, found!.MembershipVersion));

        await Directory.Unregister(second);
        Assert.Equal(first, await Directory.Lookup(first.GrainId));
        await Directory.Unregister(first);
        await Directory.Unregister(first);
        Assert.Null(await Directory.Lookup(first.GrainId));
    }

    [Fact]
    public async Task Grain_address_is_replaced_only_if_previous_address_matches()
    {
        var (first, second, third) = (Address(1), Address(2), Address(3));
        Assert.Equal(first, await Directory.Register(first, third));
        Assert.Equal(second, await Directory.Register(second, first));
        Assert.Equal(second, await Directory.Register(third, first));
        Assert.Equal(second, await Directory.Lookup(first.GrainId));
    }

    [Fact]
    public async Task At_most_one_concurrent_activation_is_registered()
    {
        var registered = 0;
        await Task.WhenAll(Enumerable.Range(1, 8).Select(async silo =>
        {
            for (var i = 0; i < 15; i++)
            {
                var mine = Address(silo);
                var effective = await Directory.Register(mine);
                if (mine.Equals(effective))
                {
                    Assert.Equal(1, Interlocked.Increment(ref registered));
                    Assert.Equal(mine, await Directory.Lookup(mine.GrainId));
                    Interlocked.Decrement(ref registered);
                    await Directory.Unregister(mine);
                }
                else
                {
                    // Orleans unregisters another silo's entry when it believes that this silo is dead. In this test the silo may also be alive.
                    await Directory.Unregister(new GrainAddress { GrainId = mine.GrainId, ActivationId = ActivationId.NewId(), SiloAddress = effective!.SiloAddress });
                }
            }
        }));
        Assert.Null(await Directory.Lookup(Address(1).GrainId));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Entries_of_reported_dead_silos_are_deleted_and_others_remain()
    {
        var entries = Enumerable.Range(0, 2_000).Select(i => Address(1 + (i % 4), $"grain {i}")).ToList();
        await Task.WhenAll(entries.Select(Directory.Register));

        // Orleans reports dead silos to every silo, so two directories delete the same entries. A live silo changes the same buckets at the same time.
        var others = Enumerable.Range(2_000, 200).Select(i => Address(5, $"grain {i}")).ToList();
        await Task.WhenAll(
            NewDirectory(_silos).UnregisterSilos([Silo(1), Silo(3)]),
            Directory.UnregisterSilos([Silo(1), Silo(3)]),
            Task.WhenAll(others.Select(async address =>
            {
                await Directory.Register(address);
                await Directory.Unregister(address);
                await Directory.Register(address);
            })));

        var left = await new NodeTable(_nodes, $"directory-{NodeNameEncoder.Of(Name)}").ReadRangeAsync(null, uint.MaxValue);
        Assert.Equal(1_200, left.Count);
        var found = await Task.WhenAll(entries.Concat(others).Select(e => NewDirectory(_silos).Lookup(e.GrainId)));
        Assert.Equal(entries.Concat(others).Select(e => e.SiloAddress!.Equals(Silo(1)) || e.SiloAddress.Equals(Silo(3)) ? null : e), found);
    }

    [Theory]
    [InlineData("10.0.23.9:1000@1", "10.0.23.8:1000@2")]
    [InlineData("10.0.23.8:1000@1", "10.0.23.9:1000@1")]
    public async Task Entries_of_dead_silos_are_deleted_by_oldest_silo_and_after_its_death_by_next_one(string first, string second)
    {
        var (oldest, next) = (SiloAddress.FromParsableString(first), SiloAddress.FromParsableString(second));
        await Directory.Register(Address(1));
        var directory = NewDirectory(new ClusterMembership([next, oldest, Silo(2)]));
        await directory.UnregisterSilos([Silo(1)]);
        Assert.True(await IsStoredAsync("somebody"));
        await directory.UnregisterSilos([oldest]);
        Assert.False(await IsStoredAsync("somebody"));

        await Directory.Register(Address(1));
        await NewDirectory(new ClusterMembership([oldest, next, Silo(2)])).UnregisterSilos([Silo(1)]);
        Assert.False(await IsStoredAsync("somebody"));
    }

    [Fact]
    public async Task Unreadable_entries_remain_and_do_not_prevent_deletion_of_others()
    {
        foreach (var (grain, text) in new[] { ("text", "text"), ("address", "0\nsilo 1"), ("readable", null) })
        {
            await Directory.Register(Address(1, grain));
            if (text is not null)
            {
                await _nodes.Client.SetDataAsync(PathOf(grain), Encoding.UTF8.GetBytes(text));
                var error = await Assert.ThrowsAsync<FormatException>(() => Directory.Lookup(Address(1, grain).GrainId));
                Assert.Equal($"node {PathOf(grain)} was not written by this library: delete it, or choose another Root", error.Message);
            }
        }

        await Directory.UnregisterSilos([Silo(1)]);
        Assert.Equal((true, true, false), (await IsStoredAsync("text"), await IsStoredAsync("address"), await IsStoredAsync("readable")));
    }

    [Fact]
    public async Task Entry_that_cannot_be_deleted_remains_and_does_not_prevent_deletion_of_others_in_its_bucket()
    {
        var bucket = EntryKey.Of(Address(1).GrainId).Bucket;
        var neighbour = Enumerable.Range(0, int.MaxValue).Select(i => $"neighbour {i}").First(n => EntryKey.Of(Address(1, n).GrainId).Bucket == bucket);
        await Directory.Register(Address(1));
        await Directory.Register(Address(1, neighbour));
        await _nodes.Client.CreateAsync($"{PathOf("somebody")}/child");
        using var log = new RecordingLoggerProvider();
        await NewDirectory(_silos, log: log).UnregisterSilos([Silo(1)]);
        Assert.Equal((true, false), (await IsStoredAsync("somebody"), await IsStoredAsync(neighbour)));
        Assert.Contains(
            log.Problems, line => line.EndsWith($"delete {PathOf("somebody")}: NotEmpty", StringComparison.Ordinal));
    }

    [Fact]
    public async Task Stopping_silo_deletes_no_entries_and_does_not_wait_for_membership()
    {
        await Directory.Register(Address(1));
        await NewDirectory(_silos, stopping: new CancellationToken(canceled: true)).UnregisterSilos([Silo(1)]);
        Assert.True(await IsStoredAsync("somebody"));

        using var stopping = new CancellationTokenSource();
        var membership = new ClusterMembership([Silo(2)]) { Refreshing = new TaskCompletionSource() };
        var unregistering = NewDirectory(membership, stopping: stopping.Token).UnregisterSilos([Silo(3)]);
        await membership.Refreshing.Task;
        await stopping.CancelAsync();
        await unregistering;
        Assert.True(await IsStoredAsync("somebody"));
    }

    /// <summary>The state after the membership table was deleted: the new table has a lower version.</summary>
    [Fact]
    public async Task Entry_of_silo_missing_in_membership_table_is_ignored_and_replaced()
    {
        var (lost, other) = (Address(1), Address(2));
        await Directory.Register(lost);
        var later = NewDirectory(new ClusterMembership([Silo(2)]));
        Assert.Null(await later.Lookup(lost.GrainId));
        Assert.Equal(other, await later.Register(other));
        Assert.Equal(other, await Directory.Lookup(lost.GrainId));
    }

    [Fact]
    public async Task Entry_of_silo_that_has_just_joined_is_found_after_membership_refresh()
    {
        var address = Address(1);
        await Directory.Register(address);
        var behind = new ClusterMembership([Silo(2)]) { Refreshed = [Silo(1), Silo(2)] };
        Assert.Equal(address, await NewDirectory(behind).Lookup(address.GrainId));
    }

    private GrainKeeperGrainDirectory NewDirectory(
        ClusterMembership membership, RecordingLoggerProvider? log = null, CancellationToken stopping = default) =>
        new(Name, _nodes, membership, membership, () => null, log?.For<GrainKeeperGrainDirectory>() ?? NullLogger<GrainKeeperGrainDirectory>.Instance, stopping);

    private string PathOf(string grain) => new NodeTable(_nodes, $"directory-{NodeNameEncoder.Of(Name)}").PathOf(EntryKey.Of(Address(1, grain).GrainId));

    private async Task<bool> IsStoredAsync(string grain) => await _nodes.Client.ExistsAsync(PathOf(grain)) is not null;

    private static SiloAddress Silo(int number) => SiloAddress.FromParsableString($"10.0.23.{number}:1000@5678");

    private static GrainAddress Address(int silo, string grain = "somebody") => new()
    {
        GrainId = GrainId.Create("user", grain),
        ActivationId = ActivationId.NewId(),
        SiloAddress = Silo(silo),
        MembershipVersion = new MembershipVersion(51),
    };
}
