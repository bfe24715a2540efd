using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;
using GrainKeeper.Grains.Trees;

namespace GrainKeeper.Silo.Admin.Dashboard;

/// <summary>Serves nodes with their data, ACL, stat and a page of their children, from this server's replica.</summary>
internal sealed class NodeRoutes(DashboardAuthentication dashboardAuthentication, ITreeViewer trees) : IAdminRoutes
{
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(3);

    public void Map(IEndpointRouteBuilder routes)
    {
        routes.MapMethods("/api/node", [HttpMethods.Get], dashboardAuthentication.AuthenticateAsClient(ShowAsync));
        routes.MapMethods("/api/node/data", [HttpMethods.Get], dashboardAuthentication.AuthenticateAsClient(SendDataAsync));
    }

    private async Task ShowAsync(HttpContext context, Credentials caller)
    {
        if (await NodeTarget.ReadAsync(context) is { } target
            && await QueryNodeAsync(context, target, new NodeQuery(caller, target.Bytes) { After = Bytes(context, "after"), Prefix = Bytes(context, "prefix") }) is { } report)
        {
            await DashboardJson.SendAsync(context, NodeView.Of(target.Tree, target.Path, report), DashboardJson.Default.NodeView);
        }
    }

    /// <summary>Sends all data as a file to be saved. It is never sent in a form that a browser would display.</summary>
    private async Task SendDataAsync(HttpContext context, Credentials caller)
    {
        if (await NodeTarget.ReadAsync(context) is not { } target || await QueryNodeAsync(context, target, new NodeQuery(caller, target.Bytes) { MaxChildren = 0, MaxBytes = int.MaxValue }) is not { } report)
        {
            return;
        }

        if (!report.IsReadable)
        {
            await AdminResponse.TextAsync(context, StatusCodes.Status403Forbidden, "The node does not exist, or its ACL does not allow you to read it.");
            return;
        }

        context.Response.ContentType = "application/octet-stream";
        context.Response.Headers.ContentDisposition = "attachment; filename=data";
        context.Response.Headers.CacheControl = "no-store";
        await AdminResponse.SendAsync(context, report.Data);
    }

    /// <returns>The node; null when an error has been sent.</returns>
    private async Task<NodeReport?> QueryNodeAsync(HttpContext context, NodeTarget target, NodeQuery question)
    {
        try
        {
            if (await trees.QueryNodeAsync(target.Tree, question, context.RequestAborted).WaitAsync(_timeout) is { } report)
            {
                return report;
            }
        }
        catch (TimeoutException)
        {
            // Reported like a missing tree.
        }

        await AdminResponse.TextAsync(context, StatusCodes.Status503ServiceUnavailable, "This server does not have the tree, or cannot read it now.");
        return null;
    }

    private static byte[] Bytes(HttpContext context, string name) => Encoding.UTF8.GetBytes(NodeTarget.Query(context, name));
}

/// <summary>An entry of an ACL.</summary>
/// <param name="Scheme">The authentication scheme.</param>
/// <param name="Id">The identity.</param>
/// <param name="Permissions">Its permissions, as letters of <c>cdrwa</c>.</param>
internal sealed record AclView(string Scheme, string Id, string Permissions)
{
    public static IReadOnlyList<AclView> Of(AclList acl) => [.. acl.Select(e => new AclView(e.Scheme, e.Id, Letters(e.Permissions)))];

    private static string Letters(Permissions allowed) => string.Concat(
        new[] { (Core.Tree.Permissions.Create, 'c'), (Core.Tree.Permissions.Delete, 'd'), (Core.Tree.Permissions.Read, 'r'), (Core.Tree.Permissions.Write, 'w'), (Core.Tree.Permissions.Admin, 'a') }
            .Where(p => allowed.HasFlag(p.Item1)).Select(p => p.Item2));
}

/// <summary>A child of a node.</summary>
/// <param name="Name">Its name.</param>
/// <param name="Kind">The kind of node: persistent, ephemeral, container or TTL.</param>
/// <param name="Children">The number of its children.</param>
/// <param name="Length">The length of its data in bytes.</param>
/// <param name="Descendants">The number of all nodes below it; null if the user may not read it.</param>
/// <param name="Bytes">The size of its data and theirs; null in the same case.</param>
internal sealed record ChildView(string Name, string Kind, int Children, int Length, long? Descendants, long? Bytes);

/// <summary>The node that a request refers to.</summary>
/// <param name="Tree">The tree.</param>
/// <param name="Path">The path.</param>
internal sealed record NodeTarget(string Tree, string Path)
{
    /// <summary>The path in UTF-8.</summary>
    public byte[] Bytes { get; } = Encoding.UTF8.GetBytes(Path);

    /// <summary>Reads the node from the query string.</summary>
    /// <returns>The node; null when the path is not valid, and an error has been sent.</returns>
    public static async Task<NodeTarget?> ReadAsync(HttpContext context)
    {
        var target = new NodeTarget(Query(context, "tree") is { Length: > 0 } tree ? tree : HealthProbe.Root, Query(context, "path") is { Length: > 0 } path ? path : "/");
        if (PathValidator.Check(target.Bytes) is { IsValid: false } problem)
        {
            await AdminResponse.TextAsync(context, StatusCodes.Status400BadRequest, $"The path is not valid: {problem}");
            return null;
        }

        return target;
    }

    /// <summary>Returns a parameter of the query string; empty when it is missing.</summary>
    public static string Query(HttpContext context, string name) => context.Request.Query[name].ToString();
}

/// <summary>A node as the dashboard shows it. Zxids and session ids are strings, because JavaScript numbers do not have 64 bits.</summary>
internal sealed record NodeView(
    string Tree,
    string Path,
    string AppliedTo,
    bool Exists,
    bool Readable,
    string? Kind,
    long? Ttl,
    StatView? Stat,
    byte[]? Data,
    IReadOnlyList<AclView>? Acl,
    IReadOnlyList<ChildView> Children,
    bool HasMore)
{
    public static NodeView Of(string tree, string path, NodeReport report) => new(
        tree,
        path,
        report.AppliedTo.ToString(),
        report.Stat is not null,
        report.IsReadable,
        report.Stat is null ? null : NameOf(report.Kind),
        report.Ttl > 0 ? report.Ttl : null,
        report.Stat is not { } s
            ? null
            : new StatView(Hex(s.Czxid), Hex(s.Mzxid), Hex(s.Pzxid), s.Ctime, s.Mtime, s.Version, s.CVersion, s.AVersion, s.EphemeralOwner == 0 ? null : Hex(s.EphemeralOwner), s.DataLength, s.NumChildren),
        report.IsReadable ? report.Data.ToArray() : null,
        report.Acl is null ? null : AclView.Of(report.Acl),
        [.. report.Children.Select(c => new ChildView(
            Encoding.UTF8.GetString(c.Name.Span),
            NameOf(c.Kind),
            c.Children,
            c.DataLength,
            c.Subtree?.Count - 1,
            c.Subtree?.Bytes))],
        report.HasMore);

    private static string Hex(long value) => new Zxid(value).ToString();

    private static string NameOf(NodeKind kind) => kind switch
    {
        NodeKind.Ephemeral => "ephemeral",
        NodeKind.Container => "container",
        NodeKind.Ttl => "ttl",
        _ => "persistent",
    };
}

/// <summary>A node's stat.</summary>
internal sealed record StatView(
    string Created,
    string Changed,
    string ChildrenChanged,
    long CreatedAt,
    long ChangedAt,
    int Version,
    int ChildrenVersion,
    int AclVersion,
    string? Owner,
    int Length,
    int Children);
