using System.Buffers.Binary;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>
/// Returns names of nodes in byte order, starting after a given one. A page has at most the requested number of names, and a limited size.
/// </summary>
internal sealed class PagedNodeReader(ReplicaState state, bool skipAcl)
{
    private const int MaxNames = 10_000;
    private const int MaxBytes = 512 * 1024;

    private NodeStore Store => state.Tree.Store;

    /// <summary>Performs one step of the sorting that a request needs before it can be answered quickly.</summary>
    /// <returns>False if it needs none.</returns>
    public bool TrySort(ConnectedClient client, OpCode type, in PageRequest request)
    {
        if (type == OpCode.GetChildrenPage)
        {
            return TrySort(client, request.Path);
        }

        // A page of a subtree continues in each node from its top down to the last path of the previous page.
        var top = Split(request, out var whole, out var above);
        var after = request.After.StartsWith(whole.AsSpan(0, above)) ? request.After : default;
        for (var path = top; Find(client, path, out _) == ErrorCode.Ok;)
        {
            if (TrySort(client, path))
            {
                return true;
            }

            if (path.Length >= after.Length)
            {
                break;
            }

            var slash = after[(path.Length + 1)..].IndexOf((byte)'/');
            path = slash < 0 ? after : after[..(path.Length + 1 + slash)];
        }

        return false;
    }

    /// <summary>Lists the children of a node.</summary>
    public ErrorCode Children(ConnectedClient client, in PageRequest request, JuteWriter writer, ByteBuffer output)
    {
        var error = Find(client, request.Path, out var parent);
        if (error != ErrorCode.Ok)
        {
            return error;
        }

        var order = Store.SortedChildren.Of(parent);
        var page = new Page(output, writer, state.LastApplied.Value, request.Limit);
        var hides = SystemPaths.HidesChild(request.Path);
        var place = order.From(request.After.SequenceCompareTo(request.Prefix) < 0 ? request.Prefix : request.After);
        for (var child = order.At(ref place); child != NodeStore.None; child = order.At(ref place))
        {
            var name = Store.NameOf(child);
            var passed = name.SequenceEqual(request.After) || (hides && SystemPaths.IsHidden(Store.PathOf(child)));
            if (!name.StartsWith(request.Prefix) || (!passed && !page.Add(name)))
            {
                break;
            }

            place.Index++;
        }

        page.End();
        ReadProcessor.StatOf(new NodeRef(Store, parent), request.Path).Write(writer);
        return ErrorCode.Ok;
    }

    /// <summary>Lists the paths below a node.</summary>
    public ErrorCode Subtree(ConnectedClient client, in PageRequest request, JuteWriter writer, ByteBuffer output)
    {
        var error = Find(client, request.Path, out _);
        if (error != ErrorCode.Ok)
        {
            return error;
        }

        var top = Split(request, out var whole, out var above);
        ReadOnlySpan<byte> prefix = whole.AsSpan(above);
        if (!request.After.IsEmpty && !request.After.StartsWith(whole.AsSpan(0, above)))
        {
            return ErrorCode.BadArguments;
        }

        var page = new Page(output, writer, state.LastApplied.Value, request.Limit);
        if (Find(client, top, out var node) is var found && found == ErrorCode.Ok)
        {
            var walk = new SubtreeWalk(Store, acl => MayRead(client, acl));
            walk.Begin(node, prefix, request.After.IsEmpty ? default : request.After[above..]);
            for (var next = walk.Next(prefix); next != NodeStore.None; next = walk.Next(prefix))
            {
                // A recursive change of ACLs, or an export, must not reach the key.
                var path = Store.PathOf(next);
                if (path.SequenceEqual(SystemPaths.SessionKey))
                {
                    continue;
                }

                if (!page.Add(path))
                {
                    break;
                }

                if (walk.NeedsSteps)
                {
                    page.Interrupt();
                    break;
                }
            }
        }

        page.End();
        return found == ErrorCode.NoNode ? ErrorCode.Ok : found;
    }

    /// <summary>Joins path and prefix. The part after the last slash is the prefix of the top's children.</summary>
    /// <returns>The part before that slash: the node to search below.</returns>
    private static ReadOnlySpan<byte> Split(scoped in PageRequest request, out byte[] whole, out int afterSlash)
    {
        whole = [.. request.Path.Length == 1 ? default : request.Path, (byte)'/', .. request.Prefix];
        afterSlash = whole.AsSpan().LastIndexOf((byte)'/') + 1;
        return whole.AsSpan(0, Math.Max(1, afterSlash - 1));
    }

    private bool TrySort(ConnectedClient client, ReadOnlySpan<byte> path)
    {
        var isNeeded = Find(client, path, out var node) == ErrorCode.Ok && Store.SortedChildren.NeedsSteps(node);
        if (isNeeded)
        {
            Store.SortedChildren.Step(node);
        }

        return isNeeded;
    }

    private ErrorCode Find(ConnectedClient client, ReadOnlySpan<byte> path, out int node)
    {
        node = Store.Find(path);
        return node < 0 ? ErrorCode.NoNode : MayRead(client, Store.AclOf(node)) ? ErrorCode.Ok : ErrorCode.NoAuth;
    }

    private bool MayRead(ConnectedClient client, AclList acl) =>
        new Visibility(client.Credentials, skipAcl).MayRead(acl);

    /// <summary>Writes the zxid, whether more names follow, and a vector. The vector's length is filled in at the end.</summary>
    private struct Page
    {
        private readonly ByteBuffer _output;
        private readonly JuteWriter _writer;
        private readonly int _limit;
        private readonly int _start;
        private int _count;
        private bool _more;

        public Page(ByteBuffer output, JuteWriter writer, long zxid, int limit)
        {
            (_output, _writer, _limit) = (output, writer, Math.Min(limit, MaxNames));
            writer.WriteLong(zxid);
            _start = output.Length;
            writer.WriteBool(false);
            writer.WriteInt(0);
        }

        public bool Add(ReadOnlySpan<byte> text)
        {
            if (_count == _limit || (_count > 0 && _output.Length - _start + text.Length > MaxBytes))
            {
                _more = true;
                return false;
            }

            _writer.WriteBuffer(text);
            _count++;
            return true;
        }

        public void Interrupt() => _more = true;

        public readonly void End()
        {
            _output.At(_start, 1)[0] = _more ? (byte)1 : (byte)0;
            BinaryPrimitives.WriteInt32BigEndian(_output.At(_start + 1, sizeof(int)), _count);
        }
    }
}
