using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Caching;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Simulation.Library;

/// <summary>What a simulated program does, through the public API.</summary>
internal sealed class LibraryWorkload
{
    private const long Millisecond = EventLoop.Millisecond;

    private readonly SimRandom _random;
    private readonly LibraryChecker _checker;
    private readonly SimEnsemble _world;
    private readonly GrainKeeperClient _client;
    private readonly (string Name, CallKind Kind, Func<CancellationToken, Task> Work)[][] _themes;
    private SubtreeSnapshot? _snapshot;
    private long _streamed;

    public LibraryWorkload(LibraryProgram program, SimEnsemble world, SimRandom random, LibraryChecker checker)
    {
        (Program, _world, _random, _checker, _client) = (program, world, random, checker, program.Client);
        var (mutex, shared) = (new DistributedLock(_client, "/l/one"), new DistributedReadWriteLock(_client, "/l/rw"));
        var (two, election) = (new DistributedSemaphore(_client, "/two", 2), new LeaderElection(_client, "/lead"));
        var (barrier, services) = (new DistributedBarrier(_client, "/gate"), new ServiceDirectory(_client, "/s"));
        var queue = new DistributedQueue(_client, "/queue") { ParallelConsumers = random.Chance(0.5) };
        const CallKind Finite = CallKind.Finite;
        _themes =
        [
            [
                ("lock", Finite, async t => await HoldAsync("lock", Holder.Whole, await mutex.AcquireAsync(t), t)),
                ("try", Finite, async t =>
                    await HoldAsync("lock", Holder.Whole, await mutex.TryAcquireAsync(AnyTimeout(), t), t)),
            ],
            [
                ("read", Finite, async t => await HoldAsync("rw", 1, await shared.AcquireReadAsync(t), t)),
                ("write", Finite, async t => await HoldAsync("rw", Holder.Whole, await shared.AcquireWriteAsync(t), t)),
            ],
            [("permit", Finite, async t => await HoldAsync("two", Holder.Whole / 2, await two.AcquireAsync(t), t))],
            [
                ("lead", CallKind.Stream, t => election.RunAsync(default, LeadAsync, t)),
                ("observe leader", CallKind.Stream, t => DrainAsync(election.ObserveAsync(t))),
                ("get leader", Finite, election.GetLeaderAsync),
            ],
            [
                ("enqueue", Finite, t => queue.EnqueueAsync(NewValue(), t)),
                ("enqueue", Finite, t => queue.EnqueueAsync(NewValue(), t)),
                ("dequeue", CallKind.Waiting, async t => checker.Delivered(Text(await queue.DequeueAsync(t)), true)),
                ("process", CallKind.Waiting, t => queue.ProcessAsync(ProcessAsync, t)),
            ],
            [
                ("add", Finite, AddAsync),
                ("order", CallKind.Requests, CallInOrderAsync),
                ("read latest", CallKind.Requests, ReadLatestAsync),
            ],
            [
                ("double barrier", CallKind.Waiting, MeetAsync),
                ("move barrier", Finite, t => random.Chance(0.5) ? barrier.CloseAsync(t) : barrier.OpenAsync(t)),
                ("barrier", CallKind.Waiting, barrier.WaitAsync),
            ],
            [
                ("register", CallKind.Stream, t => services.RunAsync("web", new($"{random.Below(2)}", default), t)),
                ("observe services", CallKind.Stream, t => DrainAsync(services.ObserveAsync("web", t))),
                ("find", Finite, t => services.FindAsync("web", t)),
            ],
            [
                ("change", CallKind.Requests, ChangeSettingsAsync),
                ("change", CallKind.Requests, ChangeSettingsAsync),
                ("watch", CallKind.Requests, WatchBrieflyAsync),
                ("load", CallKind.Requests, LoadAsync),
            ],
        ];
        program.Start("cache", CallKind.Stream, FollowAsync, mayCancel: false);
        program.Start("stream", CallKind.Stream, StreamAsync, mayCancel: false);
    }

    public LibraryProgram Program { get; }

    /// <summary>Whether the cache and the stream have all changes.</summary>
    public bool IsUpToDate =>
        _snapshot is not null && _checker.IsLatest(_snapshot) && _streamed >= _checker.ChangesOfA.LastOrDefault();

    /// <summary>Begins one call of a group of related calls.</summary>
    public void StartOne(int theme)
    {
        var (name, kind, work) = _random.Pick(_themes[theme % _themes.Length]);
        Program.Start(name, kind, work);
    }

    /// <summary>Tries a lock that no other kind of call uses.</summary>
    public void StartTry(TimeSpan timeout) => Program.Start(
        "try free",
        CallKind.Finite,
        async token =>
        {
            await using var held = await new DistributedLock(_client, "/free").TryAcquireAsync(timeout, token);
            if (held is not null)
            {
                _checker.Granted.Add(held.Path);
            }
        },
        mayCancel: false);

    /// <summary>Passes items through the queue until the program stops.</summary>
    public void StartConsumer() => Program.Start(
        "consume",
        CallKind.Waiting,
        async token =>
        {
            for (var queue = new DistributedQueue(_client, "/queue"); ;)
            {
                await queue.EnqueueAsync(NewValue(), token);
                _checker.Delivered(Text(await queue.DequeueAsync(token)), isRemoved: true);
            }
        },
        mayCancel: false);

    private static string Text(ReadOnlyMemory<byte> data) => Encoding.UTF8.GetString(data.Span);

    private byte[] NewValue() => Encoding.UTF8.GetBytes($"{_world.NextValue()}");

    private TimeSpan AnyTimeout() => TimeSpan.FromMilliseconds(_random.Pick([0, 300, -1]));

    private static async Task DrainAsync<T>(IAsyncEnumerable<T> stream)
    {
        await foreach (var _ in stream)
        {
            // The caller checks how the stream ends.
        }
    }

    private async Task HoldAsync(string resource, int share, Holding? held, CancellationToken token)
    {
        await using (held)
        {
            if (held is not null)
            {
                await WorkAsync(new(Program, resource, share, held, held.Lost), token);
            }
        }
    }

    private async Task WorkAsync(Holder holder, CancellationToken end)
    {
        Program.RequireProgramThread();
        _checker.Acquired(holder);
        _world.Trace.Write(Program.Name, $"holds {holder.Resource} by {holder.Holding?.Path}");
        await Program.SleepAsync(_random.Pick([1, 50, 50, 500, 500, 7_000]) * Millisecond, end);
        _checker.Holders.Remove(holder);
    }

    private async Task LeadAsync(Holding leadership, CancellationToken end)
    {
        await WorkAsync(new(Program, "lead", Holder.Whole, leadership, end), end);
        end.ThrowIfCancellationRequested();
    }

    private async Task ProcessAsync(ReadOnlyMemory<byte> item, CancellationToken end)
    {
        await WorkAsync(new(Program, $"item {Text(item)}", Holder.Whole, null, end), end);
        end.ThrowIfCancellationRequested();
        _checker.Delivered(Text(item), isRemoved: false);
    }

    private async Task AddAsync(CancellationToken token)
    {
        _checker.Additions++;
        _checker.Added(await new DistributedCounter(_client, "/count").AddAsync(1, token));
    }

    private async Task MeetAsync(CancellationToken token)
    {
        var (member, begun) = (new DistributedDoubleBarrier(_client, "/double", 2), Program.Now);
        await member.EnterAsync(token);
        _checker.PassedBarrier(begun);
        await Program.SleepAsync(_random.Pick([1, 500]) * Millisecond, token);
        await member.LeaveAsync(token);
    }

    /// <summary>Calls reads and writes of a new node without waiting. Each read shows the earlier writes.</summary>
    private async Task CallInOrderAsync(CancellationToken token)
    {
        var path = $"/order-{_world.NextValue()}";
        var (reads, writes) = (new List<(Task<int?> Read, int? Version)>(), new List<Task>());
        for (var version = 0; version < 4; version++)
        {
            reads.Add((ReadVersionAsync(path, version - 1, token), version == 0 ? null : version - 1));
            writes.Add(version == 0 ? _client.CreateAsync(path, cancellationToken: token)
                : version == 1 ? _client.SetDataAsync(path, NewValue(), cancellationToken: token)
                : version == 2 ? _client.TryMultiAsync([new TreeOperation.SetData(path, NewValue())], token)
                : _client.DeleteAsync(path, cancellationToken: token));
        }

        foreach (var ((read, version), write) in reads.Zip(writes))
        {
            var found = await read;
            _checker.Require(found == version, "results follow the order of calls", $"{path}: {found}, not {version}");
            await write;
        }
    }

    private async Task ReadLatestAsync(CancellationToken token)
    {
        for (var i = 0; i < 5; i++)
        {
            var committed = _checker.LastCommitted;
            var read = (await _client.GetDataAsync("/", null, ReadConsistency.Linearizable, token)).Source.Zxid;
            _checker.Require(read >= committed, "a linearizable read has all commits", $"0x{read:x}, 0x{committed:x}");
            await Program.SleepAsync(200 * Millisecond, token);
        }
    }

    private async Task<int?> ReadVersionAsync(string path, int ifListed, CancellationToken token) =>
        _random.Below(3) switch
        {
            0 => (await _client.ExistsAsync(path, cancellationToken: token))?.Version,
            1 => (await _client.ReadManyAsync([new TreeRead.Data(path)], null, token))[0].Node?.Stat.Version,
            _ => (await _client.GetChildrenAsync("/", null, null, token)).Names.Contains(path[1..]) ? ifListed : null,
        };

    /// <summary>Changes several nodes at once. A burst has new nodes in each round trip of a distant cache.</summary>
    private async Task ChangeSettingsAsync(CancellationToken token)
    {
        var (value, last) = (NewValue(), $"/settings/b/{_world.NextValue()}");
        string[] fixedNodes = ["/settings", "/settings/a", "/settings/b"];
        await _client.TryMultiAsync([.. fixedNodes.Select(path => new TreeOperation.Create(path, value))], token);
        await _client.TryMultiAsync([new TreeOperation.Create(last, value, CreateMode.Persistent)], token);
        for (var left = _random.Chance(0.1) ? 40 : 1; left >= 0; left--)
        {
            var next = $"/settings/b/{_world.NextValue()}";
            TreeOperation third = left > 0 ? new TreeOperation.Create(next, value) : new TreeOperation.Check("/", -1);
            await _client.TryMultiAsync(
                [new TreeOperation.Delete(last), new TreeOperation.SetData("/settings/a", NewValue()), third], token);
            last = next;
        }

        if (_random.Chance(0.2))
        {
            await _client.TryMultiAsync(
                [.. Enumerable.Reverse(fixedNodes).Select(p => new TreeOperation.Delete(p))], token);
        }
    }

    /// <summary>Adds and removes watches that the cache and the stream share on the server.</summary>
    private async Task WatchBrieflyAsync(CancellationToken token)
    {
        var (path, mode) =
            _random.Chance(0.5) ? ("/settings", WatchMode.PersistentRecursive) : ("/settings/a", WatchMode.Persistent);
        await using var watch =
            await _client.AddWatchAsync(path, mode, _ => Program.RequireProgramThread(), null, token);
        await Program.SleepAsync(_random.Pick([0, 2_000]) * Millisecond, token);
        try
        {
            await _client.RemoveWatchesAsync(_random.Pick(["/settings", "/gate"]), WatcherType.Any, token);
        }
        catch (NoWatcherException)
        {
            // No call of this program watches the node now.
        }
    }

    private async Task LoadAsync(CancellationToken token)
    {
        await using var cache = new SubtreeCache(_client, "/settings");
        var loading = cache.GetAsync(token);
        await _client.TryMultiAsync([new TreeOperation.SetData("/settings/b", NewValue())], token);
        _checker.Saw(await loading);
    }

    private async Task FollowAsync(CancellationToken token)
    {
        await using var cache = new SubtreeCache(_client, "/settings");
        await foreach (var snapshot in cache.ObserveAsync(token))
        {
            var last = _snapshot?.Zxid ?? 0;
            _checker.Saw(snapshot);
            _checker.Require(snapshot.Zxid >= last, "snapshots never go back", $"0x{snapshot.Zxid:x} after 0x{last:x}");
            _snapshot = snapshot;
        }
    }

    private async Task StreamAsync(CancellationToken token)
    {
        await foreach (var change in _client.WatchAsync("/settings/a", WatchMode.Persistent, 10_000, 0, token))
        {
            _checker.Require(
                change.Type == WatchEventType.EventsLost || change.Zxid == _checker.ChangesOfA.Find(z => z > _streamed),
                "a stream has each event once",
                $"0x{change.Zxid:x} after 0x{_streamed:x}");
            _streamed = change.Zxid;
        }
    }
}
