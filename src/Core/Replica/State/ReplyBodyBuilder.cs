using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Replica.State;

/// <summary>Builds the body of the reply to a request while its transaction is applied.</summary>
internal sealed class ReplyBodyBuilder : ITreeChangeListener
{
    private OpCode _request;
    private bool _isList;
    private bool _ended;

    /// <summary>The body of the reply, without its header.</summary>
    public ByteBuffer Body { get; } = new();

    /// <summary>Why the request failed; <see cref="ErrorCode.Ok"/> when it succeeded, and for a multi, which has the errors in its body.</summary>
    public ErrorCode Error { get; private set; }

    /// <summary>Begins a transaction.</summary>
    /// <param name="request">The type of the request, or <see cref="OpCode.Notification"/> when no reply is needed.</param>
    /// <param name="transaction">The transaction's type. A multi that could not be parsed is a single error, not a list.</param>
    public void Begin(OpCode request, OpCode transaction)
    {
        _request = request;
        _isList = transaction == OpCode.Multi;
        _ended = false;
        Body.Clear();
        Error = ErrorCode.Ok;
    }

    /// <summary>Ends the transaction. Further calls are ignored.</summary>
    public void End()
    {
        if (_request == OpCode.Multi && Error == ErrorCode.Ok && !_ended)
        {
            MultiHeader.End.Write(new JuteWriter(Body));
        }

        _ended = true;
    }

    public void NodeCreated(Zxid zxid, OpCode type, NodeRef node, NodeRef parent)
    {
        if (_request == OpCode.Notification)
        {
            return;
        }

        var writer = new JuteWriter(Body);
        if (_request == OpCode.Multi)
        {
            // Results of createContainer and createTTL are those of create2.
            new MultiHeader(type == OpCode.Create ? OpCode.Create : OpCode.Create2, false, ErrorCode.Ok).Write(writer);
        }

        writer.WriteBuffer(node.Path);
        if (type != OpCode.Create)
        {
            node.Stat.Write(writer);
        }
    }

    public void NodeDeleted(Zxid zxid, OpCode type, ReadOnlySpan<byte> path, AclList acl, NodeRef parent)
    {
        if (_request == OpCode.Multi)
        {
            new MultiHeader(OpCode.Delete, false, ErrorCode.Ok).Write(new JuteWriter(Body));
        }
    }

    public bool TryDescendantsDeleted(Zxid zxid, ReadOnlySpan<byte> top, int count)
    {
        for (; _request == OpCode.Multi && count > 0; count--)
        {
            new MultiHeader(OpCode.Delete, false, ErrorCode.Ok).Write(new JuteWriter(Body));
        }

        return true;
    }

    public void NodeDataChanged(Zxid zxid, OpCode type, NodeRef node)
    {
        if (_request == OpCode.Notification)
        {
            return;
        }

        var writer = new JuteWriter(Body);
        if (_request == OpCode.Multi)
        {
            new MultiHeader(OpCode.SetData, false, ErrorCode.Ok).Write(writer);
        }
        else if (_request == OpCode.Reconfig)
        {
            new GetDataResponse(node.Data, false, node.Stat).Write(writer);
            return;
        }

        node.Stat.Write(writer);
    }

    public void NodeAclChanged(Zxid zxid, NodeRef node)
    {
        if (_request == OpCode.SetAcl)
        {
            node.Stat.Write(new JuteWriter(Body));
        }
    }

    public void Checked(Zxid zxid, ReadOnlySpan<byte> path)
    {
        if (_request == OpCode.Multi)
        {
            new MultiHeader(OpCode.Check, false, ErrorCode.Ok).Write(new JuteWriter(Body));
        }
    }

    public void Failed(Zxid zxid, ErrorCode code)
    {
        if (_request == OpCode.Multi && _isList)
        {
            var writer = new JuteWriter(Body);
            new MultiHeader(OpCode.Error, false, code).Write(writer);
            writer.WriteInt((int)code);
            return;
        }

        Error = code;
    }
}
