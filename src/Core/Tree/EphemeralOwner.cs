using GrainKeeper.Core.Jute;

namespace GrainKeeper.Core.Tree;

/// <summary>The content of ZooKeeper's ephemeralOwner field: a node's kind and its owner or TTL.</summary>
/// <param name="Kind">The node's kind.</param>
/// <param name="Value">The session of an ephemeral node, the milliseconds of a TTL node, otherwise 0.</param>
internal readonly record struct EphemeralOwner(NodeKind Kind, long Value)
{
    private const long ExtendedMask = unchecked((long)0xff00_0000_0000_0000);
    private const long FeatureMask = 0x00ff_ff00_0000_0000;
    private const long ValueMask = 0x0000_00ff_ffff_ffff;

    /// <summary>A persistent node.</summary>
    public static EphemeralOwner Persistent => default;

    /// <summary>A container.</summary>
    public static EphemeralOwner Container => new(NodeKind.Container, 0);

    /// <summary>An ephemeral node of a session.</summary>
    public static EphemeralOwner Session(long id) => new(NodeKind.Ephemeral, id);

    /// <summary>A node with a time to live.</summary>
    public static EphemeralOwner Ttl(long milliseconds) => new(NodeKind.Ttl, milliseconds);

    /// <summary>The value in ZooKeeper's format.</summary>
    public long Packed => Kind switch
    {
        NodeKind.Container => long.MinValue,
        NodeKind.Ttl => ExtendedMask | Value,
        _ => Value,
    };

    /// <summary>The owner of a node that a transaction creates.</summary>
    public static EphemeralOwner Of(in ZooKeeperTxnOperation created, long session) => created.Type switch
    {
        OpCode.CreateTtl => Ttl(created.TimeToLive),
        OpCode.CreateContainer => Container,
        _ => created.IsEphemeral ? Session(session) : Persistent,
    };

    /// <summary>
    /// Parses the field (ZooKeeper's EphemeralType). Both the value of a TTL node and a session id of server 255 begin with the byte 0xff. The value
    /// denotes a TTL node only if the next two bytes are zero.
    /// </summary>
    public static EphemeralOwner Of(long ephemeralOwner) => ephemeralOwner switch
    {
        0 => Persistent,
        long.MinValue => Container,
        _ when (ephemeralOwner & ExtendedMask) == ExtendedMask && (ephemeralOwner & FeatureMask) == 0 => Ttl(ephemeralOwner & ValueMask),
        _ => Session(ephemeralOwner),
    };
}
