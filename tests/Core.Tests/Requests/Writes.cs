using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Requests;

/// <summary>The type and the body of a write request.</summary>
internal sealed record Write(OpCode Type, byte[] Body);

/// <summary>Creates the requests for a <see cref="TestLeader"/>.</summary>
internal static class Writes
{
    public static Write Close { get; } = new(OpCode.CloseSession, []);

    public static AclList Only(Permissions granted) => Frames.Acl(granted, "world", "anyone");

    public static AclList Without(Permissions denied) => Only(Permissions.All & ~denied);

    public static Write Create(string path, string data = "", AclList? acl = null) =>
        Create(path, CreateMode.Persistent, data, acl);

    public static Write Create(string path, CreateMode mode, string data = "", AclList? acl = null, long ttl = 100) =>
        mode switch
        {
            CreateMode.Container => new(OpCode.CreateContainer, Frames.Create(path, data, (int)mode, acl)),
            CreateMode.PersistentTtl or CreateMode.PersistentSequentialTtl =>
                new(OpCode.CreateTtl, Frames.Create(path, data, (int)mode, acl, ttl)),
            _ => new(OpCode.Create2, Frames.Create(path, data, (int)mode, acl)),
        };

    public static Write Delete(string path, int version = -1) => new(OpCode.Delete, Frames.PathVersion(path, version));

    public static Write Check(string path, int version = -1) => new(OpCode.Check, Frames.PathVersion(path, version));

    public static Write SetData(string path, string data = "", int version = -1) =>
        new(OpCode.SetData, Frames.SetData(path, data, version));

    public static Write SetAcl(string path, AclList acl, int version = -1) =>
        new(OpCode.SetAcl, Frames.SetAcl(path, acl, version));

    public static Write Collect(string path) => new(OpCode.DeleteContainer, Frames.Path(path));

    public static Write RemoveAll(string path, uint limit = uint.MaxValue) =>
        new(OpCode.RemoveRecursive, Frames.PathLimit(path, limit));

    public static Write Multi(params Write[] parts) =>
        new(OpCode.Multi, Frames.Multi([.. parts.Select(part => (part.Type, part.Body))]));

    public static Write RaiseVersion(OpCode type, string path, int version) =>
        new(type, RaiseVersionRequest.Encode(TreeText.Utf8(path), version).ToArray());

    public static Write RaiseSequence(string child, int sequence) => new(OpCode.Create, Frames.Bytes(writer =>
    {
        writer.WriteString(child);
        writer.WriteInt(sizeof(int));
        writer.WriteInt(sequence);
        AclJuteConverter.Write(writer, AclList.Open);
        writer.WriteInt(RestoreFlags.RaiseSequence);
    }));

    /// <summary>The nodes that give a subtree hard limits.</summary>
    public static Write Quota(string top, long nodes = -1, long bytes = -1, AclList? acl = null) => Multi(
        Create($"/zookeeper/quota{top}"),
        Create($"/zookeeper/quota{top}/zookeeper_limits", new QuotaLimits(-1, -1, nodes, bytes).ToString(), acl),
        Create($"/zookeeper/quota{top}/zookeeper_stats"));
}
