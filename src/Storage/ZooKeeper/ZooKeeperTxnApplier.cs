using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Storage.ZooKeeper;

/// <summary>Applies a transaction of ZooKeeper's log to an imported tree.</summary>
internal static class ZooKeeperTxnApplier
{
    /// <summary>Returns the transaction's zxid.</summary>
    public static long ZxidOf(in ZooKeeperLogRecord record) => new ZooKeeperTxnReader(record.Bytes).Zxid;

    /// <summary>Applies the transaction.</summary>
    /// <exception cref="DamagedFileException">The type is unknown, or the content does not match it.</exception>
    public static void Apply(in ZooKeeperLogRecord record, ImportedTree tree)
    {
        try
        {
            var reader = new ZooKeeperTxnReader(record.Bytes);
            while (reader.MoveNext(out var operation))
            {
                Apply(reader, operation, tree);
            }
        }
        catch (JuteFormatException e)
        {
            throw new DamagedFileException(record.File, record.Offset, $"its checksum is valid, but it is not a transaction of ZooKeeper 3.4 to 3.9: {e.Message}", e);
        }
    }

    private static void Apply(in ZooKeeperTxnReader header, in ZooKeeperTxnOperation operation, ImportedTree tree)
    {
        var path = Encoding.UTF8.GetString(operation.Path);
        switch (operation.Type)
        {
            case OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl:
                var node = new ImportedNode { Data = DataOf(operation), Acl = AclOf(operation), Owner = EphemeralOwner.Of(operation, header.SessionId) };
                tree.Create(header.Zxid, header.Time, path, node, operation.ParentCVersion);
                break;
            case OpCode.Delete or OpCode.DeleteContainer:
                tree.Delete(header.Zxid, path);
                break;
            case OpCode.SetData or OpCode.Reconfig:
                tree.SetData(header.Zxid, header.Time, path, DataOf(operation), operation.Version);
                break;
            case OpCode.SetAcl:
                tree.SetAcl(path, AclOf(operation), operation.Version);
                break;
            case OpCode.CreateSession:
                tree.Sessions.Add(header.SessionId);
                break;
            case OpCode.CloseSession:
                var paths = new List<string>(operation.Paths.Count);
                foreach (var owned in operation.Paths)
                {
                    paths.Add(Encoding.UTF8.GetString(owned));
                }

                tree.CloseSession(header.Zxid, header.SessionId, paths);
                break;
            default:
                // A failed request, or a check.
                break;
        }
    }

    private static byte[]? DataOf(in ZooKeeperTxnOperation operation) => operation.DataIsNull ? null : operation.Data.ToArray();

    private static AclList AclOf(in ZooKeeperTxnOperation operation) => operation.Acl.IsNull ? AclList.Open : AclJuteConverter.ToList(operation.Acl);
}
