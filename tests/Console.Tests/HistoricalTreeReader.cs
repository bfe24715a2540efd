using System.Text;
using System.Text.Json;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Console.DataDirectory;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage;

namespace GrainKeeper.Console.Tests;

/// <summary>Reads a tree from the files of a stopped server, up to a given transaction.</summary>
internal static class HistoricalTreeReader
{
    /// <summary>The nodes in the format of <see cref="Describe"/>, sorted.</summary>
    internal static async Task<IReadOnlyList<string>> ReadAsync(string dataDirectory, string tree, Zxid at)
    {
        var state = new BoundedRecoveryTarget(at);
        var options = new StorageOptions { Directory = ReplicaDirectory.Find(dataDirectory, tree), ClusterId = TestSilo.Cluster, Server = new ServerId(1), Tree = tree };
        await using (ReplicaStorage.Open(options, state, new NullStorageListener()))
        {
            var nodes = new List<string>();
            Add(state.State.Tree.Root, "/", nodes);
            return [.. nodes.Order(StringComparer.Ordinal)];
        }
    }

    /// <summary>Formats a node of an export.</summary>
    internal static string Describe(string line)
    {
        using var node = JsonDocument.Parse(line);
        return $"{node.RootElement.GetProperty("path").GetString()} {(node.RootElement.TryGetProperty("data", out var data) ? data.GetString() : string.Empty)}";
    }

    private static void Add(NodeRef node, string path, List<string> nodes)
    {
        nodes.Add($"{path} {Convert.ToBase64String(node.Data)}");
        foreach (var child in node.Children)
        {
            var name = Encoding.UTF8.GetString(child.Name);
            if (path != "/" || name != "zookeeper")
            {
                Add(child, $"{path.TrimEnd('/')}/{name}", nodes);
            }
        }
    }

    private sealed class BoundedRecoveryTarget(Zxid at) : IRecoveryTarget
    {
        public ReplicaState State { get; } = new();

        public IStateWriter BeginRestore() => throw new NotSupportedException("the log is whole");

        public void Replay(Txn txn)
        {
            if (txn.Zxid <= at)
            {
                State.Replay(txn);
            }
        }
    }

    private sealed class NullStorageListener : IStorageListener
    {
        public void Persisted(long token)
        {
        }

        public void Failed(Exception error) => throw new IOException("nothing is written", error);
    }
}
