using System.Collections.Concurrent;
using System.Reflection;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.Jute;
using GrainKeeper.Orleans.Nodes;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Tests the table below storage, directory and reminders with many entries, callers and changes.</summary>
[Collection(nameof(GrainKeeperFixture))]
public sealed class NodeTableTests
{
    private static readonly byte[] Data = [1];
    private readonly ObservedClient _observed;
    private readonly ProviderNamespace _nodes;
    private readonly NodeTable _table;

    public NodeTableTests(GrainKeeperFixture fixture)
    {
        var client = DispatchProxy.Create<IGrainKeeperClient, ObservedClient>();
        _observed = (ObservedClient)client;
        _observed.Inner = fixture.Client;
        _nodes = new ProviderNamespace(client, fixture.NewNodes().RootPath, null);
        _table = new NodeTable(_nodes, "entries");
    }

    [Theory]
    [Trait("Tier", "Full")]
    [InlineData(true, 100)]
    [InlineData(false, 1_200)]
    public async Task Concurrent_deletions_in_a_bucket_succeed_once_each_without_conflicts(bool isLarge, int count)
    {
        var table = new NodeTable(_nodes, "entries", isLarge);
        var entries = await PutAsync(count);
        var before = _observed.Writes;

        var results = await Task.WhenAll(entries.Select(
            e => Task.WhenAll(table.DeleteAsync(e.Key, e.Tag), table.DeleteAsync(e.Key, e.Tag))));

        Assert.All(results, r => Assert.Equal([true, false], r));
        Assert.InRange(_observed.Writes - before, 1, count);
        Assert.Empty(await table.ReadRangeAsync(null, uint.MaxValue));
    }

    [Fact]
    public async Task Work_can_neither_write_an_entry_nor_delete_it_in_the_batch_of_another_flow()
    {
        var entries = await PutAsync(3);
        await using var transaction = await _observed.Inner.Transactions.BeginAsync();
        Exception?[] errors = [];

        var other = _table.DeleteAsync(entries[0].Key, entries[0].Tag);
        await Assert.ThrowsAsync<InvalidOperationException>(() => new AmbientWork(transaction).RunAsync(async () =>
            errors = await Task.WhenAll(
                Record.ExceptionAsync(() => _table.DeleteAsync(entries[1].Key, entries[1].Tag)),
                Record.ExceptionAsync(() => _table.ReplaceAsync(entries[2].Key, entries[2].Tag, Data)))));

        Assert.All(errors, error => Assert.IsType<InvalidOperationException>(error));
        Assert.True(await other);
        Assert.Equal(entries[1].Tag, (await _table.ReadAsync(entries[1].Key))?.Tag);
        Assert.Equal(entries[2].Tag, (await _table.ReadAsync(entries[2].Key))?.Tag);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Silos_write_and_delete_in_one_bucket_at_the_same_time()
    {
        NodeTable[] silos = [_table, new(_nodes, "entries"), new(_nodes, "entries")];
        await Task.WhenAll((await PutAsync(120)).Select(async (entry, index) =>
        {
            for (var round = 0; round < 5; round++)
            {
                Assert.True(await silos[index % 3].DeleteAsync(entry.Key, entry.Tag));
                entry.Tag = await silos[index % 3].PutAsync(entry.Key, Data);
            }
        }));
        Assert.Equal(120, (await _table.ReadRangeAsync(null, uint.MaxValue)).Count);
    }

    [Fact]
    public async Task Entries_that_must_stay_do_not_affect_the_other_deletions_of_their_batch()
    {
        var entries = await PutAsync(9);
        await _nodes.Client.CreateAsync(_table.PathOf(entries[5].Key) + "/child");
        await _nodes.Client.SetDataAsync(_table.PathOf(entries[6].Key), "text"u8.ToArray());
        Assert.True(await _table.DeleteAsync(entries[7].Key, entries[7].Tag));
        await _table.PutAsync(entries[7].Key, Data);

        var results = entries.Select(e => _table.DeleteAsync(e.Key, e.Tag)).ToArray();

        await Assert.ThrowsAsync<GrainKeeperException>(() => results[5]);
        await Assert.ThrowsAsync<FormatException>(() => results[6]);
        Assert.False(await results[7]);
        Assert.All(await Task.WhenAll(results[..5].Append(results[8])), Assert.True);
        Assert.Equal(3, (await _nodes.Client.GetChildrenAsync(_table.BucketOf(entries[0].Key))).Names.Count);
    }

    [Fact]
    public async Task Concurrent_writes_of_one_entry_all_succeed()
    {
        var key = new EntryKey(7, "entry");
        var tags = await Task.WhenAll(Enumerable.Range(0, 100).Select(_ => _table.PutAsync(key, Data)));
        Assert.Equal(Enumerable.Range(0, 100), tags.Select(t => t.Version).Order());
    }

    [Fact]
    public async Task Reading_one_hash_lists_no_other_entries()
    {
        uint[] hashes = [0, 1, 0xfffff, 0x100000, 0x100001, uint.MaxValue];
        await Task.WhenAll(hashes.Select(h => _table.PutAsync(new EntryKey(h, "entry"), Data)));
        foreach (var hash in hashes)
        {
            var found = await _table.ReadRangeAsync(hash == 0 ? null : hash - 1, hash);
            Assert.Equal(_table.PathOf(new EntryKey(hash, "entry")), Assert.Single(found).Path);
            Assert.Single((await _observed.Pages.Last()).Paths);
        }

        Assert.Empty(await _table.ReadRangeAsync(0x500000, 0x500001));
    }

    [Fact]
    public async Task Reading_a_range_lists_few_entries_beyond_it()
    {
        var keys = Enumerable.Range(1, 1_000).Select(i => new EntryKey((uint)i << 12, "entry")).ToArray();
        await Task.WhenAll(keys.Select(key => _table.PutAsync(key, Data)));
        foreach (var count in (int[])[1, 63, 64, 65, 300, 990])
        {
            _observed.Pages.Clear();
            var found = await _table.ReadRangeAsync(keys[9].Hash, keys[9 + count].Hash);
            Assert.Equal(keys[10..(10 + count)].Select(_table.PathOf), found.Select(entry => entry.Path));
            var pages = await Task.WhenAll(_observed.Pages);
            Assert.InRange(pages.Sum(page => page.Paths.Count), count, (2 * count) + 64);
            Assert.InRange(pages.Length, 1, 5);
        }
    }

    [Theory]
    [InlineData(int.MaxValue - 1)]
    [InlineData(-3)]
    public async Task Entries_and_buckets_keep_their_ETags_when_versions_wrap_around(int first)
    {
        var entries = await PutAsync(4);
        _observed.Versions = [.. Enumerable.Range(0, 9).Select(i => unchecked(first + i)).Where(v => v != -1)];
        foreach (var (key, _) in entries)
        {
            var tag = (await _table.ReadAsync(key))!.Tag;
            for (var i = 0; i < 4; i++)
            {
                var written = (await _table.ReplaceAsync(key, tag, Data))!.Tag;
                Assert.Null(await _table.ReplaceAsync(key, tag, Data));
                Assert.Equal((await _table.ReadAsync(key))!.Tag, tag = EntryETag.Parse(written.ToString())!.Value);
            }

            Assert.True(await _table.DeleteAsync(key, tag));
        }
    }

    [Fact]
    public async Task Registrations_need_no_read_after_their_own_silo_has_deleted_neighbours()
    {
        foreach (var (key, registration) in await Task.WhenAll(Enumerable.Range(0, 20).Select(RegisterAsync)))
        {
            Assert.True(await IsRegisteredAsync(registration));
            Assert.True(await _table.DeleteAsync(key, _ => true, registration));
        }

        Assert.Equal(0, _observed.Reads);
    }

    [Theory]
    [Trait("Tier", "Full")]
    [InlineData(1)]
    [InlineData(2)]
    public async Task Deleted_registration_never_passes_for_its_successor(int seed)
    {
        var (random, other) = (new Random(seed), new NodeTable(_nodes, "entries"));
        var current = await Task.WhenAll(Enumerable.Range(0, 6).Select(RegisterAsync));
        var former = new List<(EntryKey Key, GrainRegistration Registration)>();
        for (var step = 0; step < 100; step++)
        {
            var silo = random.Next(4) == 0 ? other : _table;
            await Task.WhenAll(random.GetItems([0, 1, 2, 3, 4, 5], 3).Distinct().Select(async i =>
            {
                former.Add(current[i]);
                Assert.True(await silo.DeleteAsync(current[i].Key, _ => true, current[i].Registration));
                current[i] = await RegisterAsync(i);
            }));
            foreach (var (key, old) in former.TakeLast(8))
            {
                Assert.False(await IsRegisteredAsync(old));
                Assert.False(await _table.DeleteAsync(key, e => e.Zxid == old.FencingToken, old));
            }

            Assert.True(await IsRegisteredAsync(current[random.Next(6)].Registration));
        }
    }

    private async Task<(EntryKey Key, GrainRegistration Registration)> RegisterAsync(int hash)
    {
        var key = new EntryKey((uint)hash, "entry");
        return (key, new GrainRegistration(_table, key, (await _table.CreateAsync(key, Data))!));
    }

    private async Task<bool> IsRegisteredAsync(GrainRegistration registration) =>
        await registration.ChecksAsync(isOutdated: false, default) is { } checks
        && (await _nodes.Client.TryMultiAsync(checks)).Succeeded;

    private Task<(EntryKey Key, EntryETag Tag)[]> PutAsync(int count) => Task.WhenAll(
        Enumerable.Range(0, count).Select(i => new EntryKey(7, $"entry{i}"))
            .Select(async key => (key, await _table.PutAsync(key, Data))));
}

/// <summary>Observes the calls of a client, and can show the nodes with other versions.</summary>
public class ObservedClient : DispatchProxy
{
    private int _writes;
    private int _reads;

    internal IGrainKeeperClient Inner { get; set; } = null!;

    /// <summary>The versions that stand for 0, 1 and so on; null to show the real ones.</summary>
    internal int[]? Versions { get; set; }

    internal int Reads => _reads;

    internal int Writes => _writes;

    internal ConcurrentQueue<Task<SubtreePage>> Pages { get; } = [];

    protected override object? Invoke(MethodInfo? targetMethod, object?[]? args)
    {
        Interlocked.Add(ref _reads, args is [IEnumerable<TreeRead>, ..] ? 1 : 0);
        if (args is [IEnumerable<TreeOperation> operations, ..])
        {
            Interlocked.Increment(ref _writes);
            args[0] = Versions is null ? operations : operations.Select(ToReal).ToArray();
        }

        return targetMethod!.Invoke(Inner, args) switch
        {
            Task<SubtreePage> page => Record(page),
            var other when Versions is null => other,
            Task<NodeData> node => MapAsync(node, Show),
            Task<IReadOnlyList<TreeReadResult>> reads =>
                MapAsync(reads, all => [.. all.Select(r => r.Node is null ? r : r with { Node = Show(r.Node) })]),
            Task<MultiResult> multi => MapAsync(multi, m => m with
            {
                Results = [.. m.Results.Select(r => r.Stat is { } stat ? r with { Stat = Show(stat) } : r)],
            }),
            var other => other,
        };
    }

    private static async Task<T> MapAsync<T>(Task<T> task, Func<T, T> map) => map(await task);

    private Task<SubtreePage> Record(Task<SubtreePage> page)
    {
        Pages.Enqueue(page);
        return page;
    }

    private Stat Show(Stat stat) => stat with { Version = Versions![stat.Version] };

    private NodeData Show(NodeData node) => node with { Stat = Show(node.Stat) };

    private int ToReal(int version) => version == -1 ? -1 : Array.IndexOf(Versions!, version) & int.MaxValue;

    private TreeOperation ToReal(TreeOperation operation) => operation switch
    {
        TreeOperation.Check o => o with { Version = ToReal(o.Version) },
        TreeOperation.SetData o => o with { Version = ToReal(o.Version) },
        TreeOperation.Delete o => o with { Version = ToReal(o.Version) },
        _ => operation,
    };
}
