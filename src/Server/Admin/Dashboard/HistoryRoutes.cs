using System.Globalization;
using System.Text;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.History;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Inspection;
using GrainKeeper.Grains.Trees;

namespace GrainKeeper.Silo.Admin.Dashboard;

/// <summary>
/// Serves the history of a node: which session changed it, when, and to what. It goes back as far as this server's log, which is read in
/// parts.
/// </summary>
internal sealed class HistoryRoutes(
    DashboardAuthentication dashboardAuthentication,
    ITreeViewer trees,
    ServerFanOut round,
    IServerQueries queries,
    IEnsembleInspector inspector) : IAdminRoutes
{
    private const int MaxChanges = 500;

    /// <summary>The maximum number of sessions for which the clients' addresses are looked up.</summary>
    private const int MaxSessions = 100;

    /// <summary>The time limit of a request. It allows for reading a part of the log from disk.</summary>
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(10);

    public void Map(IEndpointRouteBuilder routes) => routes.MapMethods("/api/node/history", [HttpMethods.Get], dashboardAuthentication.AuthenticateAsClient(ShowAsync));

    private async Task ShowAsync(HttpContext context, Credentials caller)
    {
        if (await NodeTarget.ReadAsync(context) is not { } target)
        {
            return;
        }

        var after = NodeTarget.Query(context, "after") is { } text && long.TryParse(text.AsSpan(text.StartsWith("0x", StringComparison.Ordinal) ? 2 : 0), NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var zxid) ? zxid : 0;
        var query = new HistoryQuery(0, target.Bytes, NodeTarget.Query(context, "below").Length > 0, new Zxid(Math.Max(0, after)), default, MaxChanges);
        if (await trees.ReadHistoryAsync(target.Tree, caller, query, context.RequestAborted).WaitAsync(_timeout) is not { } report)
        {
            await AdminResponse.TextAsync(context, StatusCodes.Status503ServiceUnavailable, "This server does not have the tree, or cannot read its log now.");
            return;
        }

        if (!report.IsAllowed)
        {
            await AdminResponse.TextAsync(context, StatusCodes.Status403Forbidden, "The node's ACL does not allow you to read it.");
            return;
        }

        var sessions = report.Changes.Select(c => c.SessionId).Where(s => s != 0).Distinct().TakeLast(MaxSessions).ToArray();
        var (found, _) = sessions.Length > 0 ? await round.QueryAllAsync(server => queries.FindSessionsAsync(server, caller, target.Tree, sessions)) : ([], []);
        var addresses = found.SelectMany(f => f).DistinctBy(c => c.Session).ToDictionary(c => c.Session, c => c.Address.Length > 0 ? c.Address : "gateway");
        var named = report.Changes.DistinctBy(c => c.Zxid).ToList();
        var authors = named is [] ? null : await inspector.AnswerAsync(target.Tree, caller, new(InspectionTopic.Authors)
        {
            Sessions = [.. named.Select(c => c.SessionId)], Zxids = [.. named.Select(c => c.Zxid.Value)],
        });
        var clients = named.Select(c => c.Zxid).Zip(authors?.Authors ?? []).ToDictionary();
        var isWhole = NodeTarget.Query(context, "whole").Length > 0;
        var changes = report.Changes.Select(c =>
            ChangeView.Of(c, addresses.GetValueOrDefault(c.SessionId), isWhole)
                with { Client = clients.GetValueOrDefault(c.Zxid) });
        var share = ShareOf(report.Since, report.Position, report.Last);
        await DashboardJson.SendAsync(
            context,
            new HistoryView(report.Since.ToString(), report.Position.ToString(), share, [.. changes]),
            DashboardJson.Default.HistoryView);
    }

    /// <summary>
    /// Returns the approximate part of the log that has been read. It is not exact, because zxids do not grow evenly from one epoch to the
    /// next.
    /// </summary>
    private static double ShareOf(Zxid since, Zxid position, Zxid last) => position >= last ? 1
        : position <= since ? 0
        : position.Epoch == last.Epoch && since.Epoch == last.Epoch ? (position.Counter - since.Counter) / (double)Math.Max(1, last.Counter - since.Counter)
        : Math.Min(0.99, (position.Epoch.Value - since.Epoch.Value) / (double)Math.Max(1, last.Epoch.Value - since.Epoch.Value + 1));
}

/// <summary>A past change of a node.</summary>
/// <param name="Zxid">The zxid of the transaction.</param>
/// <param name="At">The time in ms since the Unix epoch, by the leader's clock.</param>
/// <param name="What">The kind of change: created, data, ACL or deleted.</param>
/// <param name="Path">The path of the node.</param>
/// <param name="Session">The session that made the change; null for the servers themselves.</param>
/// <param name="Address">The address of that session's client, if it is still connected.</param>
/// <param name="Length">The length of the new data in bytes; null for a change without data.</param>
/// <param name="Data">The new data, or its first bytes.</param>
/// <param name="Acl">The new ACL.</param>
internal sealed record ChangeView(string Zxid, long At, string What, string Path, string? Session, string? Address, int? Length, byte[]? Data, IReadOnlyList<AclView>? Acl)
{
    /// <summary>The maximum number of data bytes to send, unless the request asks for whole values.</summary>
    private const int MaxBytes = 2_000;

    /// <summary>The client that made the change, if it is known.</summary>
    public SessionClient? Client { get; init; }

    public static ChangeView Of(LoggedChange change, string? address, bool isWhole)
    {
        var hasData = change.Type is OpCode.Create or OpCode.SetData;
        return new ChangeView(
            change.Zxid.ToString(),
            change.Time,
            change.Type switch { OpCode.Create => "created", OpCode.SetData => "data", OpCode.SetAcl => "ACL", _ => "deleted" },
            Encoding.UTF8.GetString(change.Path.Span),
            change.SessionId == 0 ? null : SessionView.Name(change.SessionId),
            address,
            hasData ? change.Data.Length : null,
            hasData ? change.Data[..Math.Min(change.Data.Length, isWhole ? int.MaxValue : MaxBytes)].ToArray() : null,
            change.Type == OpCode.SetAcl ? AclView.Of(change.Acl!) : null);
    }
}

/// <summary>A part of a node's history.</summary>
/// <param name="Since">All changes after this transaction are known. 0x0 means that the history is complete.</param>
/// <param name="Position">The zxid up to which the log has been read. Pass it to get the next part.</param>
/// <param name="Share">The part of the log that has been read, 0 to 1.</param>
/// <param name="Changes">The changes, the oldest first.</param>
internal sealed record HistoryView(string Since, string Position, double Share, IReadOnlyList<ChangeView> Changes);
