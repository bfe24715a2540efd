using System.Globalization;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Storage.ZooKeeper;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.AspNetCore.Server.Kestrel.Core.Features;

namespace GrainKeeper.Silo.Admin;

/// <summary>The commands <c>snapshot</c> and <c>restore</c>, which export and import the whole root tree in ZooKeeper's format.</summary>
/// <remarks>
/// The header omitted_trees of a snapshot counts the other trees than root. With streaming=false, the snapshot goes to
/// the server's disk instead. A further call within admin.rateLimiterIntervalInMS gets status 429. A restore validates
/// the file first, and its field warnings lists what was not kept.
/// </remarks>
internal sealed partial class SnapshotCommands(ServerConfiguration configuration, ITreeTransfer trees, ITreeStatusSource states, ILogger<SnapshotCommands> logger)
{
    public const string Snapshot = "snapshot";
    public const string Restore = "restore";

    private const int DiskSnapshotTimeout = 60_000;

    /// <summary>The approximate memory that a node needs in addition to its data, in bytes.</summary>
    private const int CostOfNode = 150;

    /// <summary>Reading a snapshot file needs this multiple of its size in memory.</summary>
    private const int CostOfFile = 6;

    private readonly CommandRateLimiter _snapshots = new(configuration.Admin.SnapshotInterval);
    private readonly CommandRateLimiter _restores = new(configuration.Admin.SnapshotInterval);

    /// <summary>Executes one of the two commands.</summary>
    /// <returns>The result to report as JSON; null when the response has been sent.</returns>
    public async Task<SnapshotCommandResult?> AnswerAsync(string name, HttpContext context)
    {
        var isRestore = name == Restore;
        if (!(isRestore ? configuration.Admin.RestoreEnabled : configuration.Admin.SnapshotEnabled))
        {
            return new SnapshotCommandResult(StatusCodes.Status503ServiceUnavailable, $"admin.{name}.enabled is false");
        }

        if (isRestore != HttpMethods.IsPost(context.Request.Method))
        {
            return new SnapshotCommandResult(StatusCodes.Status405MethodNotAllowed, isRestore ? "restore requires a POST request with a snapshot as application/octet-stream" : "snapshot requires a GET request");
        }

        var pace = isRestore ? _restores : _snapshots;
        if (pace.TryBegin(Environment.TickCount64) is { } wait)
        {
            context.Response.Headers.RetryAfter = wait.ToString(CultureInfo.InvariantCulture);
            return new SnapshotCommandResult(StatusCodes.Status429TooManyRequests, $"{name} is allowed every {configuration.Admin.SnapshotInterval / 1_000} s (admin.rateLimiterIntervalInMS): try again in {wait} s");
        }

        var done = false;
        try
        {
            var answer = isRestore ? await RestoreAsync(context) : await TakeAsync(context);
            done = answer is null or { Error: null };
            return answer;
        }
        catch (Exception e) when (e is ImportException or IOException && !context.Response.HasStarted)
        {
            LogFailed(name, e.Message);
            return new SnapshotCommandResult(StatusOf(e), e.Message);
        }
        finally
        {
            pace.End(Environment.TickCount64, done);
        }
    }

    private static int StatusOf(Exception error) => error switch
    {
        Microsoft.AspNetCore.Http.BadHttpRequestException bad => bad.StatusCode,
        ImportException => StatusCodes.Status400BadRequest,
        _ => StatusCodes.Status503ServiceUnavailable,
    };

    private async Task<SnapshotCommandResult?> TakeAsync(HttpContext context)
    {
        var streams = context.Request.Query["streaming"].ToString();
        if (streams.Length > 0 && !streams.Equals("true", StringComparison.OrdinalIgnoreCase))
        {
            return await TakeOnDiskAsync(context);
        }

        if (states.GetLatestSample(HealthProbe.Root) is { } tree && (tree.Status.DataBytes * 2) + (tree.Status.Nodes * CostOfNode) > MemoryBudget)
        {
            return new SnapshotCommandResult(StatusCodes.Status503ServiceUnavailable, "there is not enough memory for a copy of the tree: create a backup with gk backup, or copy the data of a stopped server");
        }

        if (await trees.CopyAsync(HealthProbe.Root, context.RequestAborted) is not { } state)
        {
            return new SnapshotCommandResult(StatusCodes.Status503ServiceUnavailable, CommandRoutes.NotServing);
        }

        await SendAsync(context, state);
        return null;
    }

    private static async Task SendAsync(HttpContext context, ReplicaState state)
    {
        var file = new ZooKeeperSnapshotWriter(state) { OmitsUnusedLocks = true };
        var size = file.Chunks().Sum(c => (long)c.Length);
        WriteHeaders(context, state.LastApplied.Value, size);
        if (state.Tree.TryFind("/zookeeper/trees"u8, out var list) && list.NumChildren > 0)
        {
            context.Response.Headers["omitted_trees"] = list.NumChildren.ToString(CultureInfo.InvariantCulture);
        }

        context.Response.ContentType = "application/octet-stream";
        context.Response.ContentLength = size;

        // Requires a minimum download rate, because the server keeps a copy of the tree in memory until the download ends.
        context.Features.Get<IHttpMinResponseDataRateFeature>()?.MinDataRate = new MinDataRate(bytesPerSecond: 100_000, gracePeriod: TimeSpan.FromSeconds(30));
        foreach (var chunk in file.Chunks())
        {
            await context.Response.Body.WriteAsync(chunk, context.RequestAborted);
        }
    }

    /// <summary>Makes the server write a snapshot to its own disk.</summary>
    private async Task<SnapshotCommandResult> TakeOnDiskAsync(HttpContext context)
    {
        var begun = DateTime.UtcNow;
        var applied = states.GetLatestSample(HealthProbe.Root)?.Status.LastApplied.Value ?? 0;
        var isRepeated = false;
        trees.BeginSnapshot(HealthProbe.Root);
        for (var end = Environment.TickCount64 + DiskSnapshotTimeout; Environment.TickCount64 < end; await Task.Delay(50, context.RequestAborted))
        {
            if (ServerCommands.NewestSnapshot(configuration) is not var (zxid, file))
            {
                continue;
            }

            if (file.LastWriteTimeUtc < begun)
            {
                if (zxid >= applied)
                {
                    // The newest snapshot is up to date, but older than this request. A second snapshot of the same zxid is discarded if a write
                    // arrives while it is taken, so the snapshot is requested again. This has no effect while a snapshot is in progress.
                    trees.BeginSnapshot(HealthProbe.Root);
                }

                continue;
            }

            if (zxid >= applied)
            {
                WriteHeaders(context, zxid, file.Length);
                return new SnapshotCommandResult(StatusCodes.Status200OK, null);
            }

            // The new file lacks transactions: its snapshot was already in progress, and may have begun minutes before this request. Another snapshot
            // is requested, and the timeout is restarted once.
            end = isRepeated ? end : Environment.TickCount64 + DiskSnapshotTimeout;
            isRepeated = true;
            trees.BeginSnapshot(HealthProbe.Root);
        }

        return new SnapshotCommandResult(StatusCodes.Status500InternalServerError, $"no snapshot was written within {DiskSnapshotTimeout / 1_000} s: check the server's log and its disk");
    }

    private async Task<SnapshotCommandResult> RestoreAsync(HttpContext context)
    {
        var max = MemoryBudget / CostOfFile;
        if (context.Request.ContentLength is { } length && length > max)
        {
            return new SnapshotCommandResult(StatusCodes.Status413PayloadTooLarge, $"the snapshot has {length} bytes, but the remaining memory allows only {max}: import it into stopped servers (docs/use/from-zookeeper.md#import-a-stopped-ensemble), or add memory");
        }

        context.Features.Get<IHttpMaxRequestBodySizeFeature>()?.MaxRequestBodySize = Math.Max(max, 1);
        context.Features.Get<IHttpBodyControlFeature>()?.AllowSynchronousIO = true;
        var report = await new SnapshotRestore(trees) { Options = configuration.Replica }
            .RunAsync(HealthProbe.Root, context.Request.Body, context.RequestAborted);
        LogRestored(report.Created, report.Changed, report.Deleted, report.Last.ToString());
        foreach (var warning in report.Warnings)
        {
            LogWarning(warning);
        }

        return new SnapshotCommandResult(StatusCodes.Status200OK, null, report.Last.Value, report.Warnings);
    }

    /// <summary>Half of the remaining memory.</summary>
    private static long MemoryBudget => Math.Max(0, GC.GetGCMemoryInfo().TotalAvailableMemoryBytes - GC.GetTotalMemory(forceFullCollection: false)) / 2;

    private static void WriteHeaders(HttpContext context, long zxid, long size)
    {
        context.Response.Headers["last_zxid"] = string.Create(CultureInfo.InvariantCulture, $"0x{zxid:x}");
        context.Response.Headers["snapshot_size"] = size.ToString(CultureInfo.InvariantCulture);
    }

    [LoggerMessage(LogLevel.Warning, "The command {Name} failed: {Reason}")]
    private partial void LogFailed(string name, string reason);

    [LoggerMessage(LogLevel.Warning, "A snapshot was restored over HTTP: {Created} nodes created, {Changed} changed, {Deleted} deleted, up to {Last}.")]
    private partial void LogRestored(int created, int changed, int deleted, string last);

    [LoggerMessage(LogLevel.Warning, "Restore: {Warning}.")]
    private partial void LogWarning(string warning);
}

/// <summary>Allows one execution of an expensive command at a time, and enforces a pause after each successful one. Thread-safe.</summary>
/// <param name="interval">The length of the pause in ms.</param>
internal sealed class CommandRateLimiter(int interval)
{
    private readonly Lock _gate = new();
    private long? _next;
    private bool _runs;

    /// <summary>Starts an execution if one is allowed.</summary>
    /// <param name="now">Monotonic ms.</param>
    /// <returns>Null if the execution may start; else the number of seconds after which to try again.</returns>
    public long? TryBegin(long now)
    {
        lock (_gate)
        {
            if (_runs || now < _next)
            {
                return Math.Max(1, ((_next ?? now) - now + 999) / 1_000);
            }

            _runs = true;
            return null;
        }
    }

    /// <summary>Ends an execution.</summary>
    /// <param name="now">Monotonic ms.</param>
    /// <param name="succeeded">Whether it succeeded. Only then the pause applies.</param>
    public void End(long now, bool succeeded)
    {
        lock (_gate)
        {
            _runs = false;
            _next = succeeded ? now + interval : _next;
        }
    }
}

/// <summary>The result of a snapshot command.</summary>
/// <param name="Status">The HTTP status.</param>
/// <param name="Error">The error and its remedy, or null.</param>
/// <param name="LastZxid">The last transaction of the restored snapshot.</param>
/// <param name="Warnings">What a restore has not kept.</param>
internal sealed record SnapshotCommandResult(
    int Status, string? Error, long? LastZxid = null, IReadOnlyList<string>? Warnings = null);
