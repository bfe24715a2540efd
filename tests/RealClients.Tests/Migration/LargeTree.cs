using System.Globalization;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Storage.ZooKeeper;

namespace GrainKeeper.RealClients.Tests.Migration;

/// <summary>Writes ZooKeeper's files with many nodes, which takes seconds instead of the minutes that a client needs.</summary>
internal static class LargeTree
{
    private const int Bytes = 1_000;

    /// <summary>Writes the nodes <c>/data/0</c> and following.</summary>
    /// <returns>The directory of the files.</returns>
    public static string Write(string directory, int nodes)
    {
        var builder = new TreeBuilder();
        foreach (var path in new[] { "/zookeeper", "/zookeeper/quota", "/data" })
        {
            builder.Add(Encoding.ASCII.GetBytes(path), [], AclList.Open, NodeKind.Persistent, 0, default);
        }

        builder.AddSystemNodes();
        var random = new Random(1);
        var stat = new PersistedStat(1, 1, 1, 1, 1, 0, 0, 0);
        for (var i = 0; i < nodes; i++)
        {
            var data = new byte[Bytes];
            random.NextBytes(data);
            builder.Add(Encoding.ASCII.GetBytes(string.Create(CultureInfo.InvariantCulture, $"/data/{i}")), data, AclList.Open, NodeKind.Persistent, 0, stat);
        }

        Directory.CreateDirectory(directory);
        using var file = File.Create(Path.Combine(directory, "snapshot.100000001"));
        foreach (var chunk in new ZooKeeperSnapshotWriter(ReplicaState.Of(builder.Complete(new Zxid(0x1_0000_0001)))).Chunks())
        {
            file.Write(chunk.Span);
        }

        foreach (var name in new[] { "currentEpoch", "acceptedEpoch" })
        {
            File.WriteAllText(Path.Combine(directory, name), "1");
        }

        return directory;
    }
}
