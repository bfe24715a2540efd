using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Watches;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Forwarding;

/// <summary>
/// Passes each <see cref="CommitReport"/> to its session: directly if that is attached here, and otherwise through the
/// leader. It drops a report that it cannot pass on within one step.
/// </summary>
/// <param name="state">The state, which has the records.</param>
/// <param name="connections">The clients.</param>
/// <param name="skipAcl">Whether the server ignores ACLs.</param>
internal sealed class CommitReportRelay(ReplicaState state, ConnectedClients connections, bool skipAcl)
{
    // Reports have no back pressure, so they must be small.
    private const int MaxPath = 512;
    private static readonly byte[] Subscription = Encoding.UTF8.GetBytes($"/{CommitReport.Subscription}");
    private readonly List<CommitReport> _remote = [];

    /// <summary>The features of the other servers.</summary>
    public PeerFeatures Peers { get; set; } = PeerFeatures.Complete;

    /// <summary>Takes a report from a client. After an error, the branch deletes its record at once.</summary>
    public ErrorCode Accept(ConnectedClient sender, CommitReport report)
    {
        if (report.Record.Length > MaxPath || !state.Tree.TryFind(report.Record.Span, out var record) || record.IsRoot
            || !record.Parent.Path.EndsWith(NodeStore.RecordsPath))
        {
            return ErrorCode.NoNode;
        }

        // The sender could report the same by a write of the record.
        if (!new Visibility(sender.Credentials, skipAcl).Allows(record.Acl, Permissions.Write))
        {
            return ErrorCode.NoAuth;
        }

        if (connections.FindSession(report.Session) is { } caller)
        {
            return TryDeliver(caller, report.Record.Span) ? ErrorCode.Ok : ErrorCode.NoWatcher;
        }

        if (!Peers.HaveAllConnected(PeerFeature.CommitReports))
        {
            return ErrorCode.NoWatcher;
        }

        _remote.Add(report);
        return ErrorCode.Ok;
    }

    /// <summary>Takes a message of another server, if it is a report.</summary>
    /// <param name="message">The message.</param>
    /// <param name="leads">Whether this server leads. A learner passes nothing on, so no report can circle.</param>
    /// <exception cref="FormatException">The report is malformed.</exception>
    public bool TryReceive(ReadOnlySpan<byte> message, bool leads)
    {
        if (message is not [(byte)ForwardingMessageKind.CommitReport, .. var fields])
        {
            return false;
        }

        var report = CommitReport.Read(fields);
        if (connections.FindSession(report.Session) is { } caller)
        {
            TryDeliver(caller, report.Record.Span);
        }
        else if (leads)
        {
            _remote.Add(report);
        }

        return true;
    }

    /// <summary>Sends the reports of this step whose sessions are attached to other servers.</summary>
    /// <param name="peer">Sends the messages.</param>
    /// <param name="leader">Null unless this server leads.</param>
    /// <param name="effects">Receives the messages.</param>
    public void Flush(ZabPeer peer, LeaderRequestProcessor? leader, List<Effect> effects)
    {
        foreach (var report in _remote)
        {
            if ((leader is null ? peer.Leader : leader.FindServerOf(report.Session)) is { } next
                && Peers.Has(next, PeerFeature.CommitReports))
            {
                peer.SendApplication(next, report.WriteAfter([(byte)ForwardingMessageKind.CommitReport]), effects);
            }
        }

        _remote.Clear();
    }

    private bool TryDeliver(ConnectedClient caller, ReadOnlySpan<byte> record)
    {
        byte[] watched = [.. record[..Math.Max(record.LastIndexOf((byte)'/'), 0)], .. Subscription];
        if (caller.Phase != ClientPhase.Open || connections.IsOutputFull(caller)
            || !connections.Watches.Contains(caller.Id.Value, watched, WatcherType.Data))
        {
            return false;
        }

        var output = connections.BeginFrame(caller, out var start);
        var writer = new JuteWriter(output);
        new ReplyHeader(ReservedXid.Notification, -1, ErrorCode.Ok).Write(writer);
        new WatcherEvent(CommitReport.EventType, ConnectedClients.StateConnected, record).Write(writer);
        ConnectedClients.EndFrame(output, start);
        return true;
    }
}
