using System.Text;
using GrainKeeper.Differential.Tests.Harness;
using GrainKeeper.Differential.Tests.Wire;

namespace GrainKeeper.Differential.Tests.Workload;

/// <summary>Generates random requests: all operations, valid and invalid.</summary>
internal sealed class RandomRequestGenerator(Random random, Paths paths)
{
    private static readonly int[] UnknownOperations = [0, 10, 23, 24, 42, 99, 108, 1000, -2, -3, -12, int.MaxValue, int.MinValue];
    private readonly Acls _acls = new(random);
    private int _xid;

    /// <summary>Returns a request that does not end its connection.</summary>
    public WireRequest Make() => random.Next(100) switch
    {
        < 22 => Create(),
        < 30 => Delete(),
        < 42 => SetData(),
        < 50 => Watching(Operation.Exists),
        < 58 => Watching(Operation.GetData),
        < 63 => Watching(Operation.GetChildren),
        < 68 => Watching(Operation.GetChildren2),
        < 71 => Path(Operation.GetAcl),
        < 75 => Path(Operation.Sync),
        < 76 => Ping(),
        < 84 => Multi(),
        < 87 => MultiRead(),
        < 91 => RemoveWatches(),
        < 94 => AddWatch(),
        < 95 => Path(Operation.GetEphemerals),
        < 96 => Path(Operation.GetAllChildrenNumber),
        < 98 => Plain(Operation.WhoAmI),
        < 99 => Reconfig(),
        _ => Malformed(),
    };

    /// <summary>
    /// Returns a request that must be the last one before the answers are read. ZooKeeper 3.8 checks requests that closely follow a setACL against the previous ACL.
    /// </summary>
    public WireRequest MakeLast() => random.Next(3) == 0 ? Broken() : SetAcl();

    /// <summary>Returns a request that must be sent alone, because ZooKeeper answers it before earlier requests, or drops the earlier requests.</summary>
    public WireRequest MakeAlone() => random.Next(3) == 0 ? Unknown() : Auth();

    public static WireRequest Ping() => new(-2, Operation.Ping, [], "ping");

    public WireRequest Plain(int type) => new(NextXid(), type, [], string.Empty);

    private WireRequest Auth()
    {
        var (scheme, proof) = random.Next(12) switch
        {
            < 4 => ("digest", "u1:p1"),
            < 7 => ("digest", "u2:p2"),
            7 => ("digest", "super:secret"),
            8 => ("ip", "anything"),
            9 => ("nonsense", "x"),
            10 => ("digest", random.Next(2) == 0 ? "" : "nocolon"),
            _ => ("world", "anyone"),
        };
        return new WireRequest(-4, Operation.Auth, new IndependentJuteWriter().Int(0).Text(scheme).Text(proof).ToArray(), $"{scheme} {proof}");
    }

    /// <summary>Returns the request with which a reconnected client restores its watches.</summary>
    /// <param name="seen">The number of this seed's transactions that the client has seen.</param>
    /// <param name="ask">Sends a request, and returns its answer.</param>
    public WireRequest SetWatches(int seen, Func<WireRequest, string> ask)
    {
        var both = random.Next(2) == 0;
        var record = new IndependentJuteWriter().Long(seen);
        var text = new StringBuilder("since +").Append(seen);
        for (var list = 0; list < (both ? 5 : 3); list++)
        {
            var mode = list switch { 3 => Paths.WatchMode.Persistent, 4 => Paths.WatchMode.Recursive, _ => Paths.WatchMode.Standard };
            var entries = Enumerable.Range(0, random.Next(4)).Select(_ => paths.ToWatch(mode)).ToList();
            entries.RemoveAll(path => mode == Paths.WatchMode.Standard && MayHideEvent(path, list != 1, ask));
            record.Texts(entries);
            text.Append(" [").AppendJoin(' ', entries).Append(']');
        }

        return new WireRequest(-8, both ? Operation.SetWatches2 : Operation.SetWatches, record.ToArray(), text.ToString(), Relative: true);
    }

    /// <summary>Unlike GrainKeeper, ZooKeeper reports missed events of nodes that the client may not read.</summary>
    private bool MayHideEvent(string path, bool reportsDeletion, Func<WireRequest, string> ask)
    {
        if (!_acls.MayHaveRestricted(path))
        {
            return false;
        }

        var record = new IndependentJuteWriter().Text(path).Bool(false);
        var answer = ask(new WireRequest(NextXid(), Operation.GetData, record.ToArray(), path));
        return answer.Contains(" err=-102", StringComparison.Ordinal)
            || (reportsDeletion && answer.Contains(" err=-101", StringComparison.Ordinal));
    }

    private WireRequest Create()
    {
        var type = random.Next(10) switch { < 4 => Operation.Create, < 8 => Operation.Create2, 8 => Operation.CreateContainer, _ => Operation.CreateTtl };
        var record = new IndependentJuteWriter();
        var text = Create(record, type);
        return new WireRequest(NextXid(), type, record.ToArray(), text);
    }

    private string Create(IndependentJuteWriter record, int type)
    {
        var path = paths.Any();
        var flags = type switch
        {
            _ when random.Next(25) == 0 => random.Next(2) == 0 ? random.Next(-3, 0) : random.Next(7, 12),
            Operation.CreateContainer => 4,
            Operation.CreateTtl => random.Next(5, 7),
            _ => random.Next(6) switch { < 3 => 0, 3 => 1, 4 => 2, _ => 3 },
        };
        record.Text(path).Bytes(Data());
        var acl = _acls.Write(record, path);
        record.Int(flags);
        var ttl = string.Empty;
        if (type == Operation.CreateTtl)
        {
            var time = random.Next(8) switch { 0 => 0, 1 => -1, 2 => (1L << 40) - 1, 3 => 1L << 40, 4 => long.MinValue, _ => 3_600_000 };
            record.Long(time);
            ttl = $" ttl={time}";
        }

        return $"{path} flags={flags} {acl}{ttl}";
    }

    private WireRequest Delete()
    {
        var (path, version) = (paths.AnyOrSystem(), Version());
        return new WireRequest(NextXid(), Operation.Delete, new IndependentJuteWriter().Text(path).Int(version).ToArray(), $"{path} version={version}");
    }

    private WireRequest SetData()
    {
        var record = new IndependentJuteWriter();
        var text = SetData(record);
        return new WireRequest(NextXid(), Operation.SetData, record.ToArray(), text);
    }

    private string SetData(IndependentJuteWriter record)
    {
        var (path, version) = (paths.Any(), Version());
        record.Text(path).Bytes(Data()).Int(version);
        return $"{path} version={version}";
    }

    private WireRequest Watching(int type)
    {
        var path = paths.AnyToRead();
        var watch = paths.ModeOf(path) == Paths.WatchMode.Standard && random.Next(4) > 0;
        return new WireRequest(NextXid(), type, new IndependentJuteWriter().Text(path).Bool(watch).ToArray(), $"{path} watch={watch}");
    }

    private WireRequest Path(int type)
    {
        var path = type == Operation.GetEphemerals && random.Next(3) == 0 ? random.Next(2) == 0 ? "/" : string.Empty : type == Operation.GetAllChildrenNumber ? paths.Good() : paths.AnyToRead();
        return new WireRequest(NextXid(), type, new IndependentJuteWriter().Text(path).ToArray(), path);
    }

    private WireRequest SetAcl()
    {
        var path = paths.Any();
        if (path == "/")
        {
            // All seeds start with a node below the root.
            path = paths.Root;
        }

        var record = new IndependentJuteWriter().Text(path);
        var acl = _acls.Write(record, path);
        var version = Version();
        record.Int(version);
        return new WireRequest(NextXid(), Operation.SetAcl, record.ToArray(), $"{path} {acl} version={version}");
    }

    /// <summary>Does not use checkWatches, which in ZooKeeper 3.8 succeeds if any client has a watch on the path.</summary>
    private WireRequest RemoveWatches()
    {
        // Avoids watcher types 4 and 5, and types 1 and 2 for persistent watches: their behaviour was added after ZooKeeper 3.8.
        var path = paths.Good();
        var kind = random.Next(12) == 0 ? random.Next(2) == 0 ? random.Next(-3, 1) : random.Next(6, 9)
            : paths.ModeOf(path) == Paths.WatchMode.Standard ? random.Next(1, 4) : 3;
        return new WireRequest(NextXid(), Operation.RemoveWatches, new IndependentJuteWriter().Text(path).Int(kind).ToArray(), $"{path} kind={kind}");
    }

    private WireRequest AddWatch()
    {
        var wanted = random.Next(2) == 0 ? Paths.WatchMode.Persistent : Paths.WatchMode.Recursive;
        var (path, mode) = (paths.ToWatch(wanted), random.Next(15) == 0 ? random.Next(2) == 0 ? -1 : random.Next(2, 5) : (int)wanted);
        return new WireRequest(NextXid(), Operation.AddWatch, new IndependentJuteWriter().Text(path).Int(mode).ToArray(), $"{path} mode={mode}");
    }

    private WireRequest Reconfig()
    {
        var record = new IndependentJuteWriter().Text(null).Text(null).Text("server.1=127.0.0.1:1:2:participant;3").Long(-1);
        return new WireRequest(NextXid(), Operation.Reconfig, record.ToArray(), string.Empty);
    }

    private WireRequest Multi()
    {
        var record = new IndependentJuteWriter();
        var text = new StringBuilder();
        for (var count = random.Next(5); count > 0; count--)
        {
            var type = random.Next(14) switch
            {
                < 3 => Operation.Create,
                < 6 => Operation.Create2,
                6 => Operation.CreateContainer,
                7 => Operation.CreateTtl,
                < 10 => Operation.Delete,
                < 12 => Operation.SetData,
                _ => Operation.Check,
            };
            record.Int(type).Bool(false).Int(-1);
            text.Append(" [").Append(type).Append(' ');
            if (type is Operation.Delete or Operation.Check)
            {
                var (path, version) = (paths.Any(), Version());
                record.Text(path).Int(version);
                text.Append($"{path} version={version}");
            }
            else
            {
                text.Append(type == Operation.SetData ? SetData(record) : Create(record, type));
            }

            text.Append(']');
        }

        if (random.Next(30) == 0)
        {
            var invalidType = random.Next(2) == 0 ? Operation.GetData : random.Next(-3, 30);
            record.Int(invalidType).Bool(false).Int(-1).Text(paths.Good()).Bool(false);
            text.Append($" [stranger {invalidType}]");
        }

        record.Int(-1).Bool(true).Int(-1);
        return new WireRequest(NextXid(), Operation.Multi, record.ToArray(), text.ToString());
    }

    private WireRequest MultiRead()
    {
        var record = new IndependentJuteWriter();
        var text = new StringBuilder();
        for (var count = random.Next(4); count > 0; count--)
        {
            var type = random.Next(30) == 0 ? random.Next(-3, 30) : random.Next(2) == 0 ? Operation.GetData : Operation.GetChildren;
            var (path, watch) = (paths.AnyToRead(), random.Next(6) == 0);
            record.Int(type).Bool(false).Int(-1).Text(path).Bool(watch);
            text.Append($" [{type} {path} watch={watch}]");
        }

        record.Int(-1).Bool(true).Int(-1);
        return new WireRequest(NextXid(), Operation.MultiRead, record.ToArray(), text.ToString());
    }

    /// <summary>Returns a valid request with trailing data, which servers ignore.</summary>
    private WireRequest Malformed()
    {
        var request = Make();
        return request with { Body = [.. request.Body, .. new byte[random.Next(1, 9)]], Text = request.Text + " and more" };
    }

    /// <summary>Returns a valid request that is truncated, or in which bytes were changed.</summary>
    private WireRequest Broken()
    {
        WireRequest request;
        do
        {
            request = Make();
        }
        while (request.Body.Length == 0 || request.Type == Operation.Reconfig);
        return request with { Body = request.Body[..random.Next(request.Body.Length)], Text = request.Text + " cut short" };
    }

    private WireRequest Unknown() => new(NextXid(), UnknownOperations[random.Next(UnknownOperations.Length)], [], "unknown");

    private int Version() => random.Next(10) switch { < 6 => -1, < 9 => random.Next(0, 4), _ => random.Next(-3, 100) };

    private byte[]? Data()
    {
        var dice = random.Next(20);
        if (dice < 2)
        {
            return dice == 0 ? null : [];
        }

        var data = new byte[dice == 19 ? random.Next(4_000) : random.Next(1, 20)];
        random.NextBytes(data);
        return data;
    }

    private int NextXid() => ++_xid;
}
