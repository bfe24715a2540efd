using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Watches;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.History;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;
using GrainKeeper.Grains.Trees;

namespace GrainKeeper.Endpoint.Tests.Administration;

/// <summary>A tree with one node, <c>/a</c>, which the administrator can read. Records the queries.</summary>
internal sealed class FakeTreeViewer : ITreeViewer
{
    public NodeQuery? Asked { get; private set; }

    /// <summary>The zxid up to which a search of the history has read. The log begins after 4 and ends with 8.</summary>
    public Zxid HistoryPosition { get; set; } = new(6);

    public byte[] FirstData { get; set; } = "<b>"u8.ToArray();

    public Task<NodeReport?> QueryNodeAsync(string tree, NodeQuery question, CancellationToken cancellationToken)
    {
        Asked = question;
        var node = new NodeReport(new Zxid(9));
        return Task.FromResult<NodeReport?>(
            tree != "root" ? null
            : !question.Path.Span.SequenceEqual("/a"u8) ? node
            : node with { Stat = default(Stat) with { Czxid = 7, DataLength = 3 }, IsReadable = question.Credentials.IsSuper, Data = question.Credentials.IsSuper ? "<b>"u8.ToArray() : default });
    }

    /// <summary>Session 7 created <c>/a</c>, and the servers changed it. No user can read the history of <c>/secret</c>.</summary>
    public Task<HistoryReport?> ReadHistoryAsync(string tree, Credentials caller, HistoryQuery query, CancellationToken cancellationToken)
    {
        var isAllowed = caller.IsSuper || !query.Path.Span.SequenceEqual("/secret"u8);
        LoggedChange[] changes =
        [
            new(new WatchEventPosition(new Zxid(5), 0), 1_000, 7, OpCode.Create, "/a"u8.ToArray(), FirstData, 0,
                AclList.Open, NodeKind.Persistent, 0),
            new(new WatchEventPosition(new Zxid(6), 0), 2_000, 0, OpCode.SetAcl, "/a"u8.ToArray(), default, 1, AclList.ReadOnly, NodeKind.Persistent, 0),
        ];
        return Task.FromResult<HistoryReport?>(new HistoryReport(isAllowed, new Zxid(4), HistoryPosition, new Zxid(8), isAllowed ? [.. changes.Where(c => c.Zxid > query.After)] : []));
    }

    public Task<SessionPage?> ListSessionsAsync(
        string tree, Credentials caller, long from, int max, CancellationToken cancellationToken) =>
        throw new NotSupportedException("no route uses it");
}
