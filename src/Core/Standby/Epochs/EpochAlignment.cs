using System.Buffers;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// Raises the <see cref="EpochFloor"/> of a tree to the epoch in which another tree continues after a loss. A
/// participant there judges a transaction by the epoch of its coordinator's tree. It would take all new ones for
/// possibly lost, and 3PC could not finish them without their coordinator. No command can do this instead, because
/// servers also accept losses by themselves, each tree at another second.
/// </summary>
internal sealed class EpochAlignment
{
    /// <summary>The wait in ms, so that the election interrupts no transaction from the outage.</summary>
    private const int Delay = 5_000;

    private (Epoch Led, long Due)? _wait;

    /// <summary>Returns the input that the host gives to a replica about twice a second, or null.</summary>
    /// <param name="own">The replica.</param>
    /// <param name="highest">The highest <see cref="ReplicaStatus.CommonEpoch"/> on its server.</param>
    public static ReplicaInput? Check(ReplicaStatus? own, Epoch highest) =>
        own is { Role: ReplicaRole.Leading, Serving: true, Standby: null } && own.CurrentEpoch < highest
            ? new ReplicaInput.AlignEpoch(highest)
            : null;

    /// <summary>On a leader: returns the request that raises the floor, if it is due.</summary>
    internal WriteRequest? Continue(Epoch lowest, Epoch led, DataTree tree, long now)
    {
        _wait = _wait?.Led == led ? _wait : (led, now + Delay);
        if (now < _wait.Value.Due || lowest <= Epoch.Max(led, StoredEpochFloor.Read(tree))
            || lowest.Value > EpochFloor.Max)
        {
            return null;
        }

        _wait = null;
        return Write(tree, EpochFloor.Utf8Path, EpochFloor.Encode(lowest));
    }

    /// <summary>Returns the request that writes a node of the servers. It fails if another change is first.</summary>
    internal static WriteRequest Write(DataTree tree, ReadOnlySpan<byte> path, byte[] data)
    {
        var body = new ArrayBufferWriter<byte>();
        if (tree.TryFind(path, out var node))
        {
            new SetDataRequest(path, data, false, node.Stat.Version).Write(new JuteWriter(body));
            return new WriteRequest(0, 0, OpCode.SetData, Credentials.Server, body.WrittenMemory);
        }

        new CreateRequest(path, data, false, AclJuteConverter.ToVector(AclList.ReadOnly), 0)
            .Write(new JuteWriter(body), OpCode.Create);
        return new WriteRequest(0, 0, OpCode.Create, Credentials.Server, body.WrittenMemory);
    }
}
