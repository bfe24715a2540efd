using System.Buffers;
using System.Text;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using GrainKeeper.Storage.ZooKeeper;

namespace GrainKeeper.Grains.Trees;

/// <summary>A request of a restore: one change, or several in a multi.</summary>
internal sealed class RestoreBatch
{
    private const int MaxChanges = 500;
    private const int MaxBytes = 64 * 1024;
    private readonly ArrayBufferWriter<byte> _body = new();
    private int _changes;

    /// <summary>The type of the request.</summary>
    public OpCode Type { get; private set; } = OpCode.Multi;

    /// <summary>The path of the first changed node, for errors.</summary>
    public string First { get; private set; } = string.Empty;

    public bool IsEmpty => _changes == 0;

    /// <summary>Whether the batch must not get further changes.</summary>
    public bool IsFull => _changes >= MaxChanges || _body.WrittenCount >= MaxBytes || Type != OpCode.Multi;

    /// <summary>
    /// Whether a change of a node can be added. A large node needs a request of its own, because a shared request could exceed <c>jute.maxbuffer</c>.
    /// </summary>
    public bool CanAdd(string path, ImportedNode node) => IsEmpty || _body.WrittenCount + path.Length + (node.Data?.Length ?? 0) + node.Acl!.Encoded.Length <= MaxBytes;

    /// <summary>Creates a request that replaces an ACL, which is impossible in a multi.</summary>
    public static RestoreBatch SetAcl(string path, AclList acl)
    {
        var batch = new RestoreBatch { Type = OpCode.SetAcl, First = path, _changes = 1 };
        var writer = new JuteWriter(batch._body);
        writer.WriteString(path);
        JuteAclWriter.Write(writer, acl);
        writer.WriteInt(-1);
        return batch;
    }

    public void Create(string path, ImportedNode node)
    {
        var (type, mode) = node.Owner.Kind switch
        {
            NodeKind.Container => (OpCode.CreateContainer, CreateMode.Container),
            NodeKind.Ttl => (OpCode.CreateTtl, CreateMode.PersistentTtl),
            _ => (OpCode.Create, CreateMode.Persistent),
        };
        var writer = Begin(type, path);
        writer.WriteBuffer(node.Data, node.Data is null);
        JuteAclWriter.Write(writer, node.Acl!);
        writer.WriteInt((int)mode);
        if (type == OpCode.CreateTtl)
        {
            writer.WriteLong(node.Owner.Value);
        }
    }

    public void SetData(string path, byte[]? data)
    {
        var writer = Begin(OpCode.SetData, path);
        writer.WriteBuffer(data, data is null);
        writer.WriteInt(-1);
    }

    /// <summary>Completes the request.</summary>
    /// <returns>The request's serialized record.</returns>
    public ReadOnlyMemory<byte> End()
    {
        if (Type == OpCode.Multi)
        {
            MultiHeader.End.Write(new JuteWriter(_body));
        }

        return _body.WrittenMemory;
    }

    public void Delete(string path) => Begin(OpCode.Delete, path).WriteInt(-1);

    private JuteWriter Begin(OpCode type, string path)
    {
        First = _changes++ == 0 ? path : First;
        var writer = new JuteWriter(_body);
        MultiHeader.Request(type).Write(writer);
        writer.WriteBuffer(Encoding.UTF8.GetBytes(path));
        return writer;
    }
}
