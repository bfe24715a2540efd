using System.Buffers;
using System.Globalization;
using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// Stores a tree's <see cref="Lineage"/>, followed by its newest gaps as <c>ZXID:EPOCH</c>. It is an ordinary node, so
/// servers of earlier versions keep it. The ACL of its parent prevents clients from creating or deleting it.
/// </summary>
internal static class LineageNode
{
    private const int MaxGaps = 64;
    private const string SessionsPrefix = "sessions=";
    private const string Restoring = "restoring";

    private static readonly byte[] _stored = Encoding.ASCII.GetBytes(Lineage.StoredPath);
    private static readonly byte[] _virtual = Encoding.ASCII.GetBytes(Lineage.Path);

    /// <summary>Whether a path is <see cref="Lineage.Path"/> below some chroot.</summary>
    public static bool IsVirtual(ReadOnlySpan<byte> path) => path.EndsWith(_virtual);

    /// <summary>Returns the lineage that earlier pairs and restores have left.</summary>
    public static Lineage Read(DataTree tree) =>
        tree.TryFind(_stored, out var node) ? Lineage.Decode(node.Data) ?? default : default;

    /// <summary>Whether the last applied transaction has written the node.</summary>
    public static bool HasJustChanged(DataTree tree) =>
        tree.TryFind(_stored, out var node) && node.Stat.Mzxid >= tree.LastApplied.Value;

    /// <summary>Whether the ensemble waits for the end of <c>gk restore</c>.</summary>
    public static bool IsRestoring(DataTree tree) => tree.TryFind(_stored, out var node) && IsRestoring(node.Data);

    /// <summary>The same, for the data of the node.</summary>
    public static bool IsRestoring(ReadOnlySpan<byte> data) => ReadField(data, Restoring) is not null;

    /// <summary>Returns the first epoch after the last rollback, which has ended all sessions.</summary>
    public static Epoch ReadSessionsFrom(DataTree tree) => new(int.TryParse(
        ReadField(tree, SessionsPrefix)?[SessionsPrefix.Length..], CultureInfo.InvariantCulture, out var n) ? n : 0);

    /// <summary>Returns the stored gaps, oldest first.</summary>
    public static IReadOnlyList<HistoryGap> ReadGaps(DataTree tree) => tree.TryFind(_stored, out var node)
        ? [.. Encoding.ASCII.GetString(node.Data).Split(' ').Select(ParseGap).OfType<HistoryGap>()]
        : [];

    /// <summary>Returns the field of <see cref="OriginNote"/>, or null.</summary>
    public static string? ReadOrigin(DataTree tree) => ReadField(tree, OriginNote.Prefix);

    /// <summary>
    /// Encodes the transaction that stores a lineage. Earlier ones must be applied to the tree. Each optional field
    /// stays unless another value is given.
    /// </summary>
    public static byte[] Write(
        DataTree tree,
        Lineage lineage,
        IEnumerable<HistoryGap> gaps,
        long time,
        Epoch? sessionsFrom = null,
        bool? isRestoring = null)
    {
        var list = string.Concat(gaps.OrderBy(g => g.Next).TakeLast(MaxGaps)
            .Select(g => string.Create(CultureInfo.InvariantCulture, $" {g.Last.Value}:{g.Next.Value}")));
        list += ReadOrigin(tree) is { } field ? $" {field}" : string.Empty;
        list += (sessionsFrom ?? ReadSessionsFrom(tree)) is { Value: > 0 } first ? $" {SessionsPrefix}{first}" : null;
        list += isRestoring ?? IsRestoring(tree) ? $" {Restoring}" : null;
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

    private static string? ReadField(DataTree tree, string prefix) =>
        tree.TryFind(_stored, out var node) ? ReadField(node.Data, prefix) : null;

    private static string? ReadField(ReadOnlySpan<byte> data, string prefix) => Encoding.ASCII.GetString(data)
        .Split(' ').FirstOrDefault(field => field.StartsWith(prefix, StringComparison.Ordinal));

    private static HistoryGap? ParseGap(string text) => text.Split(':') is [var first, var second]
        && long.TryParse(first, NumberStyles.None, CultureInfo.InvariantCulture, out var last)
        && int.TryParse(second, NumberStyles.None, CultureInfo.InvariantCulture, out var next)
        ? new HistoryGap(new Zxid(last), new Epoch(next))
        : null;
}
