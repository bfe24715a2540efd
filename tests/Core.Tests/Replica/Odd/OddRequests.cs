using System.Buffers.Binary;
using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica.Odd;

/// <summary>Generates valid, odd and damaged requests. They use few paths, so that they affect each other.</summary>
internal sealed class OddRequests(Random random, int maxFrame)
{
    /// <summary>The operations that a session can request.</summary>
    public static readonly OpCode[] OfSessions = [.. Enum.GetValues<OpCode>().Where(t => !IsNoRequest(t))];

    /// <summary>All modes and flags of a create.</summary>
    public static readonly int[] Flags =
    [
        .. Enum.GetValues<CreateMode>().SelectMany(mode => new[] { (int)mode, (int)mode + RestoreFlags.AnyAcl }),
        RestoreFlags.RaiseSequence, (int)Placeholder.Mode, (int)Placeholder.AncestorMode,
    ];

    private static readonly OpCode[] Writes = Array.FindAll(OfSessions, WriteRequestFormat.IsWrite);
    private static readonly OpCode[] Parts = [.. Enum.GetValues<OpCode>().Where(WriteRequestFormat.IsMultiPart)];
    private static readonly OpCode[] PartsOfVotes = Array.FindAll(Parts, WriteRequestFormat.IsTransactionPart);

    private static readonly string[] Paths =
        ["/a", "/a", "/b", "/a/x", "/a/y", "/a/x/z", "/a/", "/a/_tx_1", "/a/_c_1-lock-", "/a/x0000000001", "/b/items"];

    private static readonly string?[] OddPaths =
    [
        null, "", "/", "a", "//a", "/a//x", "/a/..", "/a\0", "/\U0001F600", "/zookeeper", "/zookeeper/config",
        "/zookeeper/trees/t", "/zookeeper/quota/a", "/zookeeper/quota/a/zookeeper_limits", "/keeper/feature_flags",
        "/zookeeper/quota/a/zookeeper_stats", SystemPaths.RestoreMark, Encoding.ASCII.GetString(EpochFloor.Utf8Path),
    ];

    private readonly Random _ofRun = random;

    // The length of the one field of a request that may be long, and whether the request has it yet.
    private int _padding;
    private bool _isPadded;

    // Each frame has its own seed, so that it can be generated again with another length.
    private Random _random = random;

    /// <summary>The flags of the last create.</summary>
    public int LastFlags { get; private set; }

    /// <summary>Returns an ACL that the server replaces by so many entries for each identity of the client.</summary>
    public static AclList Expanding(int entries) =>
        new(Enumerable.Range(1, entries).Select(n => new AclEntry((Permissions)n, "auth", "")).Append(AclList.Open[0]));

    public OpCode NextType() => Chance(200) ? One(Enum.GetValues<OpCode>()) : One(Chance(2) ? Writes : OfSessions);

    /// <summary>Returns a request. Some have the length of the longest frame, or one byte less or more.</summary>
    public byte[] NextFrame(int xid, OpCode type)
    {
        var (seed, length) = (_random.Next(), Chance(16) ? maxFrame + (Chance(10) ? 1 : One(-1, 0, 0)) : 0);
        var frame = Frame(xid, type, seed, padding: 0);
        frame = length > frame.Length ? Frame(xid, type, seed, length - frame.Length) : frame;
        if (!Chance(80))
        {
            return frame;
        }

        var at = _random.Next(sizeof(int), frame.Length);
        frame[at] ^= (byte)(1 << _random.Next(8));
        return Chance(2) ? frame : frame[..at];
    }

    /// <summary>Returns the operations of a vote.</summary>
    public byte[] NextVote()
    {
        (_padding, _isPadded) = (Chance(6) ? maxFrame : 0, false);
        return List(PartsOfVotes);
    }

    // Only servers create these. Calls without a session are tested with real servers.
    private static bool IsNoRequest(OpCode type) =>
        type is < OpCode.CloseSession or OpCode.CreateSession or OpCode.Error or OpCode.Notification or OpCode.Check
            or OpCode.DeleteContainer or >= OpCode.GetServerInfo;

    private static byte[] Int(int value) => Frames.Bytes(w => w.WriteInt(value));

    private static byte[] Buffer(byte[]? bytes) => bytes is null ? Int(-1) : [.. Int(bytes.Length), .. bytes];

    private static byte[] Text(string? text) => Buffer(text is null ? null : Encoding.UTF8.GetBytes(text));

    private bool Chance(int oneIn) => _random.Next(oneIn) == 0;

    private T One<T>(params T[] values) => values[_random.Next(values.Length)];

    private byte[] Frame(int xid, OpCode type, int seed, int padding)
    {
        (_random, _padding, _isPadded) = (new Random(seed), padding, false);
        var isWrite = WriteRequestFormat.IsWrite(type);
        var header = new RequestHeader(xid, type, Chance(ReadProcessor.IsRead(type) ? 6 : 200))
        {
            IsRestore = Chance(isWrite ? 6 : 99),
        };
        byte[] version = header.IsRestore && type is OpCode.SetData or OpCode.SetAcl && Chance(2) ? Number() : [];
        byte[] frame = [.. Frames.Bytes(w => header.Write(w)), .. Body(type), .. version];
        _random = _ofRun;
        return _isPadded ? frame : [.. frame, .. new byte[padding]];
    }

    private byte[] Body(OpCode type) => type switch
    {
        OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl or OpCode.CreateIfNotExists =>
            Create(type, Path()),
        OpCode.Delete or OpCode.Check or OpCode.CheckNotExists or OpCode.TryRemove => [.. Path(), .. Version()],
        OpCode.SetData => [.. Path(), .. Data(), .. Version()],
        OpCode.SetAcl => [.. Path(), .. Acl(), .. Version()],
        OpCode.CheckStat => [.. Path(), .. Version(), .. Enumerable.Repeat<byte>(0xFF, 68)],
        OpCode.Multi when Chance(8) && Path() is var path => Frames.Multi(
            (OpCode.Create, [.. path, .. Buffer(Number()), .. Acl(), .. Int(RestoreFlags.RaiseSequence)]),
            (OpCode.Delete, [.. path, .. Version()])),
        OpCode.Multi => List(Chance(30) ? OfSessions : Parts),
        OpCode.MultiRead => List([OpCode.GetData, OpCode.GetChildren, OpCode.Exists, OpCode.FilteredList]),
        OpCode.Sync when Chance(2) => ConditionalCreate.Encode(
            Create(One(OpCode.Create2, OpCode.CreateContainer), Path()), One(0, 1, -1, int.MaxValue), One("", "-lock-"))
            .ToArray(),
        OpCode.Reconfig =>
        [
            .. Text(One("", "server.4=d:1:2:observer;3", "server.4=", $"server.4={Pad('h')}:1:2:observer;3")),
            .. Text(One("", "", "4", "x")), .. Text(null), .. Chance(4) ? Zxid() : [.. Int(-1), .. Int(-1)],
        ],
        OpCode.Exists or OpCode.GetData or OpCode.GetChildren or OpCode.GetChildren2 => [.. Path(), Switch()],
        OpCode.FilteredList => [.. Path(), Switch(), Switch()],
        OpCode.FilteredListWithStatsAndData => [.. Path(), Switch(), Switch(), Switch(), Switch()],
        OpCode.AddWatch => [.. Chance(2) ? Text("/a") : Path(), .. Chance(6) ? Number() : Int(One(0, 1))],
        OpCode.CheckWatches or OpCode.RemoveWatches =>
            [.. Chance(2) ? Text("/a") : Path(), .. Chance(3) ? Number() : Int(3)],
        OpCode.RemoveRecursive or OpCode.ListRecursive => [.. Path(), .. Number()],
        OpCode.SetWatches => [.. Zxid(), .. Lists(3)],
        OpCode.SetWatches2 => [.. Zxid(), .. Lists(5)],
        OpCode.ResumeWatches => [.. Zxid(), .. Number(), .. Number(), .. Lists(2), .. Chance(2) ? Zxid() : []],
        OpCode.GetChildrenPage or OpCode.GetSubtreePage =>
            [.. Path(), .. Text(One("", "x", "/")), .. Chance(2) ? Text("") : Path(), .. Number()],
        OpCode.GetHistory => [.. Path(), Switch(), .. Zxid(), .. Zxid(), .. Number(), Switch()],
        OpCode.Auth => [.. Int(0), .. Text(Chance(9) ? "x509" : "digest"), .. Text(One("a:b", "", ":") + Pad('p'))],
        OpCode.Sasl => Data(),
        OpCode.Sync or OpCode.GetAcl or OpCode.GetNode or OpCode.GetEphemerals or OpCode.GetAllChildrenNumber => Path(),
        OpCode.Ping or OpCode.WhoAmI or OpCode.CloseSession => [],
        _ when IsNoRequest(type) => Path(),
        _ => throw new NotSupportedException($"{nameof(OddRequests)} has no body for {type}: add one"),
    };

    private byte[] Create(OpCode type, byte[] path)
    {
        var mode = type switch { OpCode.CreateContainer => 4, OpCode.CreateTtl => One(5, 6), _ => One(0, 0, 1, 2, 3) };
        var flags = LastFlags = Chance(30) ? BinaryPrimitives.ReadInt32BigEndian(Number())
            : Chance(12) ? One(Flags)
            : type == OpCode.Create2 && Chance(2) ? One(Flags[^3..])
            : mode + (Chance(3) ? RestoreFlags.AnyAcl : 0);
        var data = flags == RestoreFlags.RaiseSequence ? Buffer(Number())
            : Placeholder.IsMode((CreateMode)flags) ? Buffer([])
            : Data();
        var lifetime = One(1, 300, 300, 0, (1L << 40) - 1, Placeholder.LifetimeOf(Placeholder.Mode, true, 0));
        byte[] ttl = type == OpCode.CreateTtl ? Frames.Bytes(w => w.WriteLong(lifetime)) : [];
        return [.. path, .. data, .. Acl(), .. Int(flags), .. ttl];
    }

    private byte[] List(OpCode[] types) =>
        Frames.Multi([.. _random.GetItems(types, One(0, 1, 1, 1, 2, 2, 5)).Select(type => (type, Body(type)))]);

    private string Pad(char letter)
    {
        var length = _isPadded ? 0 : _padding;
        _isPadded = true;
        return new string(letter, length);
    }

    private byte[] Path() => Text(Chance(12) ? One(OddPaths) : One(Paths) + (Chance(3) ? Pad('n') : string.Empty));

    private byte[] Lists(int count) =>
        [.. Enumerable.Range(0, count).SelectMany(_ => Chance(2) ? Int(0) : [.. Int(2), .. Path(), .. Path()])];

    private byte[] Data() => Chance(4)
        ? One(Text(null), Buffer(Number()), Text("countHardLimit=3"), Text("byteHardLimit=9;count=1"), Text("900"))
        : Text(Pad('d'));

    private byte[] Acl()
    {
        var acl = !Chance(4) ? AclList.Open : One(
            AclList.Inherited,
            AclList.Derived,
            AclList.Creator,
            Expanding(One(1, 2, 70)),
            new AclList([]),
            Frames.Acl((Permissions)(-1), "ip", "10.0.0.0/8"),
            Frames.Acl(Permissions.All, "unknown", string.Empty));
        return Frames.Bytes(w => AclJuteConverter.Write(w, acl));
    }

    private byte[] Number() => Int(One(0, 1, 2, 7, 100, -1, -2, 1 << 30, int.MaxValue, int.MinValue));

    private byte[] Version() => Chance(6) ? Number() : Int(-1);

    private byte Switch() => One<byte>(0, 0, 1, 1, 1, 2);

    private byte[] Zxid()
    {
        var zxid = One(0, 0, -1, (1L << 32) + _random.Next(200), (2L << 32) + 5, long.MaxValue, long.MinValue);
        return Frames.Bytes(w => w.WriteLong(zxid));
    }
}
