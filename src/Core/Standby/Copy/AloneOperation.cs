using System.Text;
using System.Text.Json;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>A change that exists only in a replaced ensemble. It is saved in a human-readable form before the other ensemble's data overwrites it.</summary>
/// <param name="Zxid">The transaction.</param>
/// <param name="Time">Its time, in ms since the Unix epoch.</param>
/// <param name="Session">The client's session; 0 if it is unknown.</param>
/// <param name="Operation">The operation; <c>state</c> if the last change of the node is no longer in the log.</param>
/// <param name="Path">The node.</param>
/// <param name="Data">The new data; null if the operation sets no data.</param>
internal sealed record AloneOperation(Zxid Zxid, long Time, long Session, string Operation, string Path, byte[]? Data)
{
    /// <summary>Returns the node changes that a transaction contains.</summary>
    /// <exception cref="FormatException">The transaction is malformed.</exception>
    public static IReadOnlyList<AloneOperation> Of(Txn txn)
    {
        ArgumentNullException.ThrowIfNull(txn);
        var found = new List<AloneOperation>();
        var reader = new TxnReader(Membership.ChangeOf(txn));
        var header = reader.Header;
        while (reader.MoveNext(out var operation))
        {
            if (operation.Type is not (OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl or OpCode.Delete or OpCode.DeleteContainer or OpCode.SetData or OpCode.SetAcl))
            {
                continue;
            }

            var hasData = !operation.DataIsNull && operation.Type is not (OpCode.Delete or OpCode.DeleteContainer or OpCode.SetAcl);
            found.Add(new AloneOperation(
                txn.Zxid, header.Time, header.SessionId, JsonNamingPolicy.CamelCase.ConvertName(operation.Type.ToString()), Encoding.UTF8.GetString(operation.Path), hasData ? operation.Data.ToArray() : null));
        }

        return found;
    }

    /// <summary>Returns the nodes that were last modified within a range of zxids.</summary>
    /// <param name="tree">The tree.</param>
    /// <param name="after">The start of the range, exclusive.</param>
    /// <param name="upTo">The end of the range, inclusive.</param>
    public static IEnumerable<AloneOperation> Of(DataTree tree, Zxid after, Zxid upTo)
    {
        ArgumentNullException.ThrowIfNull(tree);
        var waiting = new Stack<NodeRef>();
        waiting.Push(tree.Root);
        while (waiting.TryPop(out var node))
        {
            var stat = node.Stat;
            if (stat.Mzxid > after.Value && stat.Mzxid <= upTo.Value)
            {
                yield return new AloneOperation(new Zxid(stat.Mzxid), stat.Mtime, stat.EphemeralOwner, "state", Encoding.UTF8.GetString(node.Path), node.DataIsNull ? null : node.Data.ToArray());
            }

            foreach (var child in node.Children)
            {
                waiting.Push(child);
            }
        }
    }
}
