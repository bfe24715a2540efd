using System.Buffers;
using System.Globalization;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Configuration;
using Microsoft.AspNetCore.Http.Features;
using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Silo.Admin.Dashboard;

/// <summary>Changes nodes for the administrator.</summary>
internal sealed class NodeChangeRoutes(
    DashboardAuthentication dashboardAuthentication, ITreeEditor editor, ServerConfiguration configuration)
    : IAdminRoutes
{
    /// <summary>The size of a request without path, data and ACL, in bytes.</summary>
    private const int Overhead = 64;

    /// <summary>The size that a multi with a check of the stat adds to a request, without the path, in bytes.</summary>
    private const int CheckOverhead = (3 * MultiHeader.Size) + (2 * sizeof(int)) + Stat.Size;

    private const int MaxAttempts = 256;

    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(5);

    private readonly Lock _gate = new();
    private readonly Queue<string> _attempts = new();

    public void Map(IEndpointRouteBuilder routes)
    {
        routes.MapMethods("/api/node/create", [HttpMethods.Post], dashboardAuthentication.RequireAdministrator(CreateAsync));
        routes.MapMethods("/api/node/set", [HttpMethods.Post], dashboardAuthentication.RequireAdministrator((context, caller) => ChangeAsync(context, caller, OpCode.SetData, (writer, target, data) => new SetDataRequest(target.Bytes, data, dataIsNull: false, VersionOf(context)).Write(writer))));
        routes.MapMethods("/api/node/delete", [HttpMethods.Post], dashboardAuthentication.RequireAdministrator((context, caller) => ChangeAsync(context, caller, OpCode.Delete, (writer, target, _) => new PathVersionRequest(target.Bytes, VersionOf(context)).Write(writer))));
    }

    /// <summary>A new node gets the ACL of its parent, so that it is protected in the same way.</summary>
    private Task CreateAsync(HttpContext context, Credentials caller)
    {
        if (IsRepeated(NodeTarget.Query(context, "attempt")))
        {
            return NodeChangeResponse.SendAsync(context, new NodeChangeResult(null, IsSent: true), ReasonOf);
        }

        var mode = NodeTarget.Query(context, "sequential").Length > 0 ? CreateMode.PersistentSequential : CreateMode.Persistent;
        return ChangeAsync(context, caller, OpCode.Create, (writer, node, data) =>
        {
            var acl = AclJuteConverter.ToVector(AclList.Inherited);
            new CreateRequest(node.Bytes, data, dataIsNull: false, acl, (int)mode).Write(writer, OpCode.Create);
        });
    }

    /// <summary>
    /// Records the id of a create, and returns whether it has recently arrived. A browser repeats a request by itself
    /// if a reused connection ends before the response, which would create a second sequential node.
    /// </summary>
    private bool IsRepeated(string attempt)
    {
        lock (_gate)
        {
            var isRepeated = _attempts.Contains(attempt);
            if (!isRepeated && attempt.Length > 0)
            {
                _attempts.Enqueue(attempt);
            }

            if (_attempts.Count > MaxAttempts)
            {
                _attempts.Dequeue();
            }

            return isRepeated;
        }
    }

    private async Task ChangeAsync(HttpContext context, Credentials caller, OpCode type, Action<JuteWriter, NodeTarget, byte[]> write)
    {
        if (!TryReadIdentity(context, out var identity))
        {
            await AdminResponse.TextAsync(
                context,
                StatusCodes.Status400BadRequest,
                "Give 'created' and 'createdAt' together, with their values in the stat of /api/node.");
            return;
        }

        if (await NodeTarget.ReadAsync(context) is not { } target
            || await ReadAsync(context, MaxDataOf(target, isChecked: identity is not null)) is not { } data)
        {
            return;
        }

        var request = new ArrayBufferWriter<byte>(data.Length + target.Bytes.Length + Overhead);
        var writer = new JuteWriter(request);
        if (identity is { } required)
        {
            MultiHeader.Request(OpCode.CheckStat).Write(writer);
            new CheckStatRequest(target.Bytes, -1, required).Write(writer);
            MultiHeader.Request(type).Write(writer);
            write(writer, target, data);
            MultiHeader.End.Write(writer);
            type = OpCode.Multi;
        }
        else
        {
            write(writer, target, data);
        }

        using var limit = CancellationTokenSource.CreateLinkedTokenSource(context.RequestAborted);
        limit.CancelAfter(_timeout);
        await NodeChangeResponse.SendAsync(context, await editor.ChangeAsync(target.Tree, caller, type, request.WrittenMemory, limit.Token), ReasonOf);
    }

    /// <summary>
    /// Reads which node the caller has seen. A node that is created again repeats the versions, and a tree that is
    /// created again also repeats the zxids.
    /// </summary>
    /// <param name="context">The request.</param>
    /// <param name="identity">The stat that only this node matches; null if the request accepts any node.</param>
    /// <returns>Whether the parameters are valid.</returns>
    private static bool TryReadIdentity(HttpContext context, out Stat? identity)
    {
        var (created, createdAt) = (NodeTarget.Query(context, "created"), NodeTarget.Query(context, "createdAt"));
        identity = HexadecimalConverter.Parse(created) is { } zxid
            && long.TryParse(createdAt, CultureInfo.InvariantCulture, out var time)
            ? new Stat(zxid, -1, time, -1, -1, -1, -1, -1, -1, -1, -1)
            : null;
        return identity is not null || (created.Length == 0 && createdAt.Length == 0);
    }

    private int MaxDataOf(NodeTarget target, bool isChecked) => configuration.Replica.MaxFrame
        - target.Bytes.Length - Overhead - (isChecked ? target.Bytes.Length + CheckOverhead : 0);

    /// <returns>The data; null when it is too large, and the error has been sent.</returns>
    private static async Task<byte[]?> ReadAsync(HttpContext context, int max)
    {
        if (context.Features.Get<IHttpMaxRequestBodySizeFeature>() is { IsReadOnly: false } limit)
        {
            // Disables Kestrel's size limit; the servers' own limit applies instead. A body that exceeds it is read and discarded, so that the client
            // receives the error response.
            limit.MaxRequestBodySize = null;
        }

        if (context.Request.ContentLength is not { } length || length > max)
        {
            await AdminResponse.TextAsync(
                context, StatusCodes.Status413PayloadTooLarge, string.Create(CultureInfo.InvariantCulture, $"A node can have at most {Math.Max(0, max)} bytes: the limit is jute.maxbuffer on all servers."));
            return null;
        }

        var data = new byte[length];
        await context.Request.Body.ReadExactlyAsync(data, context.RequestAborted);
        return data;
    }

    private static int VersionOf(HttpContext context) => int.TryParse(NodeTarget.Query(context, "version"), NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out var version) ? version : -1;

    private static string ReasonOf(ErrorCode error) => error switch
    {
        ErrorCode.NodeExists => "The node already exists.",
        ErrorCode.NoNode => "The node or its parent does not exist.",
        ErrorCode.BadVersion => "The node has been changed since you opened it, or deleted and created again. "
            + "Check its present state first.",
        ErrorCode.NotEmpty => "The node has children: delete them first, or delete all with gk delete -r.",
        ErrorCode.NoChildrenForEphemerals => "An ephemeral node cannot have children.",
        ErrorCode.QuotaExceeded => "The change exceeds a quota.",
        ErrorCode.SystemError => "The servers have no capacity left for more data: delete unused nodes, or add memory or disk space.",
        ErrorCode.BadArguments => "The node or its name is reserved for the servers.",
        _ => $"The server refused the change: {error}.",
    };
}

/// <summary>Reports the result of a change.</summary>
internal static class NodeChangeResponse
{
    /// <param name="context">The request.</param>
    /// <param name="answer">The servers' result.</param>
    /// <param name="reasonOf">Returns the reason of a refusal, in one or two sentences.</param>
    public static Task SendAsync(HttpContext context, NodeChangeResult answer, Func<ErrorCode, string> reasonOf)
    {
        var (status, text) = answer switch
        {
            { Error: ErrorCode.Ok } => (StatusCodes.Status200OK, string.Empty),
            { Error: { } error } => (StatusCodes.Status409Conflict, reasonOf(error)),
            { IsSent: true } => (StatusCodes.Status504GatewayTimeout, "The servers have not responded in time. Check whether the change was made."),
            _ => (StatusCodes.Status503ServiceUnavailable, "The tree has no leader at present: nothing was changed."),
        };
        return status == StatusCodes.Status200OK ? DashboardJson.DoneAsync(context) : AdminResponse.TextAsync(context, status, text);
    }
}
