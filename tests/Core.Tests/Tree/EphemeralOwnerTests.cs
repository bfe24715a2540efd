using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Migration;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

public sealed class EphemeralOwnerTests
{
    [Theory]
    [InlineData(OpCode.Create, NodeKind.Persistent, 0, 0UL)]
    [InlineData(OpCode.Create2, NodeKind.Ephemeral, 7, 7UL)]
    [InlineData(OpCode.Create, NodeKind.Ephemeral, unchecked((long)0xff00_0100_0000_0007), 0xff00_0100_0000_0007)]
    [InlineData(OpCode.CreateContainer, NodeKind.Container, 0, 0x8000_0000_0000_0000)]
    [InlineData(OpCode.CreateTtl, NodeKind.Ttl, 0xff_0000_0007, 0xff00_00ff_0000_0007)]
    public void Kind_and_lifetime_convert_to_and_from_ZooKeeper(OpCode type, NodeKind kind, long value, ulong field)
    {
        var owner = new EphemeralOwner(kind, value);
        var create = new ZooKeeperTxnOperation
        {
            Type = type,
            IsEphemeral = kind == NodeKind.Ephemeral,
            TimeToLive = value,
        };

        Assert.Equal(field, unchecked((ulong)owner.Packed));
        Assert.Equal((owner, owner), (EphemeralOwner.Of(owner.Packed), EphemeralOwner.Of(create, session: value)));
    }
}
