using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Migration;

/// <summary>A node as a server shows it to its clients.</summary>
/// <param name="Path">Its path.</param>
/// <param name="Error">The error from reading the node, its ACL or its children.</param>
/// <param name="Data">Its data; null if it has none, or if only its length was read.</param>
/// <param name="Stat">Its stat.</param>
/// <param name="Acl">Its ACL.</param>
/// <param name="Children">The names of its children.</param>
/// <param name="Zxid">The last transaction that the server had applied.</param>
internal sealed record ZooKeeperNode(string Path, ErrorCode Error, byte[]? Data, Stat Stat, AclList Acl, IReadOnlyList<string> Children, long Zxid)
{
    /// <summary>The number of its next sequential child; null if it was not read.</summary>
    internal int? Sequence { get; init; }

    /// <summary>Names the first part in which two nodes differ; null if they are equal.</summary>
    internal string? DifferenceFrom(ZooKeeperNode other) =>
        Error != other.Error ? Error == ErrorCode.NoNode || other.Error == ErrorCode.NoNode ? "existence" : "permissions"
        : Error != ErrorCode.Ok ? null
        : !Data.AsSpan().SequenceEqual(other.Data) ? "data"
        : !Acl.Equals(other.Acl) ? "ACL"
        : Stat != other.Stat ? "stat"
        : null;
}

/// <summary>Reads nodes over one connection, many at a time.</summary>
/// <param name="connection">The connection.</param>
/// <param name="withData">Whether to read the data, and not only its length.</param>
internal sealed class ZooKeeperTreeReader(ZooKeeperConnection connection, bool withData)
{
    /// <summary>The number of nodes that are requested together. The server buffers the replies for all of them.</summary>
    internal const int Batch = 128;

    /// <summary>Whether to read sequence numbers by getNode, which only GrainKeeper knows.</summary>
    internal bool ReadsSequences { get; set; }

    /// <summary>Removes the paths that are read next.</summary>
    internal static IReadOnlyList<string> TakeBatch(Stack<string> pending)
    {
        var batch = new List<string>(Batch);
        while (batch.Count < Batch && pending.TryPop(out var path))
        {
            batch.Add(path);
        }

        return batch;
    }

    /// <summary>Reads nodes. One that does not exist has the error NoNode.</summary>
    /// <exception cref="IOException">The connection is lost.</exception>
    internal async Task<IReadOnlyList<ZooKeeperNode>> ReadAsync(IReadOnlyList<string> paths, CancellationToken token)
    {
        foreach (var path in paths)
        {
            var bytes = Encoding.UTF8.GetBytes(path);
            connection.Add(withData ? OpCode.GetData : OpCode.Exists, w => new PathWatchRequest(bytes, watch: false).Write(w));
            connection.Add(OpCode.GetAcl, w => new PathRecord(bytes).Write(w));
            connection.Add(OpCode.GetChildren, w => new PathWatchRequest(bytes, watch: false).Write(w));
        }

        await connection.SendAsync(token);
        var nodes = new List<ZooKeeperNode>(paths.Count);
        foreach (var path in paths)
        {
            var (error, body) = await connection.ReadAsync(token);
            var (data, stat) = error == ErrorCode.Ok ? ParseData(body) : default;
            var (aclError, acl) = await connection.ReadAsync(token);
            var permissions = aclError == ErrorCode.Ok ? ParseAcl(acl) : AclList.Open;
            var (listError, list) = await connection.ReadAsync(token);
            var children = listError == ErrorCode.Ok ? ParseNames(list) : [];
            nodes.Add(new ZooKeeperNode(path, error != ErrorCode.Ok ? error : aclError != ErrorCode.Ok ? aclError : listError, data, stat, permissions, children, connection.Zxid));
        }

        if (ReadsSequences)
        {
            await AddSequencesAsync(nodes, token);
        }

        return nodes;
    }

    /// <summary>Returns the path of a child.</summary>
    internal static string ChildOf(string parent, string name) => parent == "/" ? "/" + name : $"{parent}/{name}";

    private async Task AddSequencesAsync(List<ZooKeeperNode> nodes, CancellationToken token)
    {
        // The other nodes have never had a child.
        var parents = nodes.Index()
            .Where(n => n.Item.Stat.CVersion != 0 || n.Item.Stat.Pzxid != n.Item.Stat.Czxid)
            .ToList();
        foreach (var (_, node) in parents)
        {
            var bytes = Encoding.UTF8.GetBytes(node.Path);
            connection.Add(OpCode.GetNode, w => new PathRecord(bytes).Write(w));
        }

        await connection.SendAsync(token);
        foreach (var (index, node) in parents)
        {
            var (error, body) = await connection.ReadAsync(token);
            nodes[index] = error == ErrorCode.Ok
                ? node with { Sequence = ParseSequence(body) }
                : node with { Error = error };
        }
    }

    private static int ParseSequence(ReadOnlyMemory<byte> body)
    {
        var reader = new JuteReader(body.Span);
        reader.ReadBuffer();
        AclVector.Read(ref reader);
        Stat.Read(ref reader);

        // The kind and the time to live.
        reader.ReadInt();
        reader.ReadLong();
        return reader.ReadInt();
    }

    private (byte[]? Data, Stat Stat) ParseData(ReadOnlyMemory<byte> body)
    {
        var reader = new JuteReader(body.Span);
        var isNull = true;
        var data = withData ? reader.ReadBuffer(out isNull).ToArray() : [];
        return (isNull ? null : data, Stat.Read(ref reader));
    }

    private static AclList ParseAcl(ReadOnlyMemory<byte> body)
    {
        var reader = new JuteReader(body.Span);
        return AclJuteConverter.ToList(AclVector.Read(ref reader));
    }

    private static List<string> ParseNames(ReadOnlyMemory<byte> body)
    {
        var reader = new JuteReader(body.Span);
        var names = new List<string>();
        foreach (var name in StringVector.Read(ref reader))
        {
            names.Add(Encoding.UTF8.GetString(name));
        }

        return names;
    }
}
