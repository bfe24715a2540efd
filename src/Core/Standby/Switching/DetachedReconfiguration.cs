using System.Buffers;
using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// Changes the server list of a detached standby, on the leader of its root tree. The rules are those of a client's
/// request, which this ensemble cannot receive because it opens no sessions.
/// </summary>
internal sealed class DetachedReconfiguration(
    ReplicaOptions options, ReplicaState state, ZabPeer peer, ReplicaHostInfo host, PendingCommands commands)
    : IReconfigurationContext
{
    public bool IsReconfigurationPending => peer.IsReconfiguring;

    public bool HasOtherTrees => TreeList.Of(state).Count > 0;

    /// <summary>The node <c>/zookeeper/config</c> is a copy, so it may have the list of the other ensemble.</summary>
    public MembershipList? Current => (state.LatestMembership?.Text ?? options.Membership) is { IsEmpty: false } text
        ? MembershipListFormat.Parse(Encoding.UTF8.GetString(text.Span))
        : null;

    public bool CanAddTree => false;

    public bool IsQuorumSynced(QuorumConfiguration next) =>
        next.IsQuorum([peer.Self, .. peer.Learners.Where(l => l.IsSynchronized).Select(l => l.Server)]);

    public bool CanTake(ServerId server, MemberRole role) => role != MemberRole.Witness;

    public string? AddressOf(ServerId server) => host.Addresses.Find(server)?.ToString();

    public bool IsInUse(ReadOnlySpan<byte> tree) => false;

    /// <summary>Proposes the change.</summary>
    public CommandResult Propose(long ticket, StandbyCommand.Reconfigure command, long time)
    {
        if (state.Standby is not { IsDetached: true })
        {
            return CommandResult.Refused("this ensemble is not a detached standby: repeat the command");
        }

        if (!options.Reconfiguration || HasOtherTrees || Current is not { } current)
        {
            return CommandResult.Refused(
                "this needs reconfigEnabled, more than one server, and no tree other than root");
        }

        var zxid = peer.NextZxid;
        var request = new ReconfigRequest(command.Joining.Span, command.Leaving.Span, command.Members.Span, -1);
        if (ReconfigurationPlan.Make(request, current, zxid, this) is not { } next
            || !ReconfigurationPlan.IsAllowed(next, current, this)
            || QuorumOf(next) is not { } quorum)
        {
            return CommandResult.Refused(
                "the new list is invalid: it needs two participants and no witness, remaining servers must keep "
                + "their hosts and ports, and no port of a host may be used twice");
        }

        if (!IsQuorumSynced(quorum))
        {
            return CommandResult.Refused(
                "too few servers of the new list are synchronized: start them, and repeat the command");
        }

        var output = new ArrayBufferWriter<byte>();
        var writer = new TxnWriter(output);
        var text = Encoding.UTF8.GetBytes(MembershipListFormat.Format(next.Servers, zxid));
        writer.Begin(new TxnHeader(0, 0, time, OpCode.Reconfig));
        writer.SetData(OpCode.Reconfig, SystemPaths.Config, text, false, -1);
        writer.End();
        peer.Propose(TxnKind.Reconfiguration, Membership.Compose(quorum, output.WrittenSpan));
        commands.AwaitCommit(ticket, zxid);
        return CommandResult.Pending;
    }

    private static QuorumConfiguration? QuorumOf(MembershipList list)
    {
        try
        {
            return list.ToQuorum();
        }
        catch (ArgumentException)
        {
            return null;
        }
    }
}
