using System.Buffers;
using System.Globalization;
using System.Text;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Replica.Standby;

/// <summary>
/// Stores a tree's <see cref="Lineage"/>, followed by its newest gaps as <c>ZXID:EPOCH</c>. It is an ordinary node, so
/// servers of earlier versions keep it. The ACL of its parent prevents clients from creating or deleting it.
/// </summary>
internal static class LineageNode
{
    private const int MaxGaps = 64;

    private static readonly byte[] _stored = Encoding.ASCII.GetBytes(Lineage.StoredPath);
    private static readonly byte[] _virtual = Encoding.ASCII.GetBytes(Lineage.Path);

    /// <summary>Whether a path is <see cref="Lineage.Path"/> below some chroot.</summary>
    public static bool IsVirtual(ReadOnlySpan<byte> path) => path.EndsWith(_virtual);

    /// <summary>Returns the lineage that earlier pairs and restores have left.</summary>
    public static Lineage Read(DataTree tree) =>
        tree.TryFind(_stored, out var node) ? Lineage.Decode(node.Data) ?? default : default;

    /// <summary>Returns the wall-clock time at which it was stored, or null.</summary>
    public static long? ReadTime(DataTree tree) => tree.TryFind(_stored, out var node) ? node.Stat.Mtime : null;

    /// <summary>Returns the stored gaps, oldest first.</summary>
    public static IReadOnlyList<HistoryGap> ReadGaps(DataTree tree) => tree.TryFind(_stored, out var node)
        ? [.. Encoding.ASCII.GetString(node.Data).Split(' ').Select(ParseGap).OfType<HistoryGap>()]
        : [];

    /// <summary>Returns the field of <see cref="OriginNote"/>, or null.</summary>
    public static string? ReadOrigin(DataTree tree) => tree.TryFind(_stored, out var node)
        ? Encoding.ASCII.GetString(node.Data).Split(' ')
            .FirstOrDefault(field => field.StartsWith(OriginNote.Prefix, StringComparison.Ordinal))
        : null;

    /// <summary>
    /// Encodes the transaction that stores a lineage. Earlier ones must be applied to the tree. The stored origin stays
    /// unless another one is given.
    /// </summary>
    public static byte[] Write(
        DataTree tree, Lineage lineage, IEnumerable<HistoryGap> gaps, long time, string? origin = null)
    {
        var list = string.Concat(gaps.OrderBy(g => g.Next).TakeLast(MaxGaps)
            .Select(g => string.Create(CultureInfo.InvariantCulture, $" {g.Last.Value}:{g.Next.Value}")));
        list += (origin ?? ReadOrigin(tree)) is { } field ? $" {field}" : string.Empty;
        byte[] data = [.. lineage.Encode(), .. Encoding.ASCII.GetBytes(list)];
        var output = new ArrayBufferWriter<byte>();
        var writer = new TxnWriter(output);
        if (tree.TryFind(_stored, out var node))
        {
            writer.Begin(new TxnHeader(0, 0, time, OpCode.SetData));
            writer.SetData(OpCode.SetData, _stored, data, false, node.Stat.Version + 1);
        }
        else
        {
            Invariant.That(tree.TryFind(SystemPaths.Config, out var parent), "/zookeeper/config is missing");
            var creates = parent.InternalCVersion + 1;
            writer.Begin(new TxnHeader(0, 0, time, OpCode.Create));
            writer.Create(OpCode.Create, _stored, data, false, AclList.ReadOnly, NodeKind.Persistent, 0, creates);
        }

        writer.End();
        return output.WrittenSpan.ToArray();
    }

    private static HistoryGap? ParseGap(string text) => text.Split(':') is [var first, var second]
        && long.TryParse(first, NumberStyles.None, CultureInfo.InvariantCulture, out var last)
        && int.TryParse(second, NumberStyles.None, CultureInfo.InvariantCulture, out var next)
        ? new HistoryGap(new Zxid(last), new Epoch(next))
        : null;
}
