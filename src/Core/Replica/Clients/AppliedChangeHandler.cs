using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>
/// Receives the changes of a transaction while it is applied: sends watch events, and writes the body of the reply if a client of this server waits for the reply or the reply is cached.
/// </summary>
internal sealed class AppliedChangeHandler(
    WatchManager watches, FirstContender first, bool listsTrees, SoftQuotaMonitor quotas, AuditTrail? audit = null)
    : ITreeChangeListener
{
    private long _closing;
    private OpCode _transaction;
    private long? _leaderTime;

    /// <summary>The reply.</summary>
    public ReplyBodyBuilder Reply { get; } = new();

    /// <summary>The body of the reply, without its header.</summary>
    public ByteBuffer Body => Reply.Body;

    /// <summary>Why the request failed; <see cref="ErrorCode.Ok"/> when it succeeded, and for a multi, which has the errors in its body.</summary>
    public ErrorCode Error => Reply.Error;

    /// <summary>Whether the list of trees has changed.</summary>
    public bool TreesChanged { get; private set; }

    /// <summary>Whether connected clients must connect again, because they need another session password.</summary>
    public bool ReplacesPasswords { get; private set; }

    /// <summary>Begins a transaction.</summary>
    /// <param name="request">The type of the client's request, or <see cref="OpCode.Notification"/> when no client of this server waits for the reply and it is not cached.</param>
    /// <param name="transaction">The transaction's type. A multi that could not be parsed is a single error, not a list.</param>
    /// <param name="closing">The ending session whose nodes it deletes, when this server leads; else 0.</param>
    /// <param name="leaderNow">Monotonic ms, when this server leads; else null.</param>
    public void Begin(OpCode request, OpCode transaction, long closing, long? leaderNow)
    {
        _leaderTime = leaderNow;
        _closing = closing;
        _transaction = transaction;
        Reply.Begin(request, transaction);
        TreesChanged = false;
        ReplacesPasswords = false;
    }

    /// <summary>Ends the transaction.</summary>
    public void End()
    {
        Reply.End();
        if (_leaderTime is { } now)
        {
            quotas.Check(now);
        }
    }

    public void NodeCreated(Zxid zxid, OpCode type, NodeRef node, NodeRef parent)
    {
        watches.NodeCreated(zxid, type, node, parent);
        TreesChanged |= listsTrees && SystemPaths.IsTree(node.Path);
        NoteForQuotas(node.Path, created: true);
        Reply.NodeCreated(zxid, type, node, parent);
    }

    public void NodeDeleted(Zxid zxid, OpCode type, ReadOnlySpan<byte> path, AclList acl, NodeRef parent)
    {
        if (_transaction == OpCode.Delete)
        {
            first.Begin(parent);
        }

        watches.NodeDeleted(zxid, type, path, acl, parent);
        first.End();
        TreesChanged |= listsTrees && SystemPaths.IsTree(path);
        if (_closing != 0)
        {
            audit?.NoteEphemeral(_closing, path);
        }

        Reply.NodeDeleted(zxid, type, path, acl, parent);
    }

    public bool TryDescendantsDeleted(Zxid zxid, ReadOnlySpan<byte> top, int count) =>
        watches.TryDescendantsDeleted(zxid, top, count) && Reply.TryDescendantsDeleted(zxid, top, count);

    public void NodeDataChanged(Zxid zxid, OpCode type, NodeRef node)
    {
        watches.NodeDataChanged(zxid, type, node);
        ReplacesPasswords |= listsTrees && node.Path.SequenceEqual(SystemPaths.Trees) && ZooKeeperPasswords.Parse(node.Data) is ZooKeeperPasswordUse.Issued or ZooKeeperPasswordUse.Replaced;
        NoteForQuotas(node.Path, created: false);
        Reply.NodeDataChanged(zxid, type, node);
    }

    public void NodeAclChanged(Zxid zxid, NodeRef node)
    {
        watches.NodeAclChanged(zxid, node);
        Reply.NodeAclChanged(zxid, node);
    }

    public void Checked(Zxid zxid, ReadOnlySpan<byte> path)
    {
        watches.Checked(zxid, path);
        Reply.Checked(zxid, path);
    }

    public void Failed(Zxid zxid, ErrorCode code)
    {
        watches.Failed(zxid, code);
        Reply.Failed(zxid, code);
    }

    private void NoteForQuotas(ReadOnlySpan<byte> path, bool created)
    {
        if (_leaderTime is not null)
        {
            quotas.Changed(path, created);
        }
    }
}
