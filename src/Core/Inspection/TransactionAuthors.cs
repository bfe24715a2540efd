using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Inspection;

/// <summary>
/// Finds the callers of distributed transactions in a log. Their changes have no session, but the tree's earlier vote
/// has the caller's identities.
/// </summary>
/// <param name="tree">The tree of the log.</param>
internal sealed class TransactionAuthors(string tree)
{
    private readonly Dictionary<TransactionRoleKey, Credentials> _prepared = [];

    /// <summary>Examines the next entry of the log, and returns its caller if it finishes a known vote.</summary>
    public SessionClient? Add(Txn txn)
    {
        var reader = new TxnReader(Membership.ChangeOf(txn));
        if (reader.Header.Type is not (OpCode.CommitRecord or OpCode.CommitFinish) || !reader.MoveNext(out var first))
        {
            return null;
        }

        if (reader.Header.Type == OpCode.CommitFinish)
        {
            return _prepared.Remove(TransactionRecordCodec.DecodeKey(first.Data.ToArray()), out var caller)
                ? SessionClients.Of(0, ClientName.None, caller)
                : null;
        }

        if (TransactionRecordCodec.Decode(first.Data.ToArray()) is { Record: TransactionRecord.Prepared vote } entry
            && entry.Role.Participant.Name == "tree." + tree && !vote.Redo.IsEmpty)
        {
            _prepared[new(entry.Id, entry.Role)] = TreeOperations.Decode(vote.Redo).Who;
        }

        return null;
    }
}
