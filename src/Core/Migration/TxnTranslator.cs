using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Migration;

/// <summary>A ZooKeeper transaction in GrainKeeper's format.</summary>
/// <param name="Txn">The transaction, with ZooKeeper's zxid.</param>
/// <param name="TreeHash">ZooKeeper's hash of the tree after the transaction; null if ZooKeeper sends none.</param>
/// <param name="Servers">For a reconfiguration: ZooKeeper's new server list; otherwise null.</param>
internal readonly record struct TranslatedTxn(Txn Txn, ulong? TreeHash, byte[]? Servers);

/// <summary>
/// Translates ZooKeeper's transactions. Each becomes one transaction with the same zxid, even if it changes nothing
/// in this ensemble, because ZAB allows no gaps in the counters and clients compare zxids.
/// </summary>
internal sealed class TxnTranslator(int maxBytes)
{
    private readonly ByteBuffer _output = new();

    /// <summary>Translates a transaction.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a transaction.</exception>
    /// <exception cref="NotTransferableException">GrainKeeper cannot store the transaction.</exception>
    public TranslatedTxn Translate(ReadOnlySpan<byte> bytes)
    {
        var source = new ZooKeeperTxnReader(bytes);
        var type = source.HasFailed || source.Type is OpCode.Reconfig or OpCode.Error ? OpCode.Multi : source.Type;
        var isSession = type is OpCode.CreateSession or OpCode.CloseSession;
        byte[]? servers = null;
        _output.Clear();
        var writer = new TxnWriter(_output);
        writer.Begin(new TxnHeader(source.SessionId, isSession ? TxnHeader.ImportedCxid : source.Cxid, source.Time, type));
        while (source.MoveNext(out var operation))
        {
            if (operation.Type == OpCode.Reconfig)
            {
                servers = operation.Data.ToArray();
            }
            else if (operation.Path.IsEmpty || !OwnNodes.Contains(operation.Path))
            {
                Write(writer, operation, source.SessionId);
            }
            else if (type != OpCode.Multi)
            {
                // This ensemble has its own server list, so a change of the ACL of ZooKeeper's list has no effect.
                writer.Error(ErrorCode.Ok);
            }
        }

        writer.End();
        if (_output.Length > maxBytes)
        {
            throw new NotTransferableException($"transaction 0x{source.Zxid:x} has {_output.Length} bytes, at most {maxBytes} are possible");
        }

        return new TranslatedTxn(new Txn(new Zxid(source.Zxid), TxnKind.Application, _output.Written.ToArray()), source.ReadTreeHash(), servers);
    }

    private static void Write(in TxnWriter writer, in ZooKeeperTxnOperation operation, long session)
    {
        switch (operation.Type)
        {
            case OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl:
                var owner = EphemeralOwner.Of(operation, session);
                writer.Create(operation.Type, operation.Path, operation.Data, operation.DataIsNull, AclOf(operation), owner.Kind, owner.Value, operation.ParentCVersion);
                break;
            case OpCode.Delete or OpCode.DeleteContainer:
                writer.Delete(operation.Type, operation.Path);
                break;
            case OpCode.SetData:
                writer.SetData(operation.Type, operation.Path, operation.Data, operation.DataIsNull, operation.Version);
                break;
            case OpCode.SetAcl:
                writer.SetAcl(operation.Path, AclOf(operation), operation.Version);
                break;
            case OpCode.Check:
                // ZooKeeper logs the checked version plus one, which is not the node's version. So the translated check uses -1, which matches any version.
                writer.Check(operation.Path, -1);
                break;
            case OpCode.CreateSession:
                writer.CreateSession(operation.Timeout);
                break;
            case OpCode.CloseSession:
                writer.CloseSession(operation.Paths.Count);
                foreach (var path in operation.Paths)
                {
                    writer.EphemeralPath(path);
                }

                break;
            case OpCode.Error:
                writer.Error(operation.Error);
                break;
            default:
                throw new JuteFormatException($"transaction type {(int)operation.Type} cannot be part of another");
        }
    }

    private static AclList AclOf(in ZooKeeperTxnOperation operation)
    {
        if (operation.Acl.Count > AclList.MaxEntries)
        {
            throw new NotTransferableException($"an ACL has {operation.Acl.Count} entries, at most {AclList.MaxEntries} are possible");
        }

        return operation.Acl.IsNull ? AclList.Open : AclJuteConverter.ToList(operation.Acl);
    }
}
