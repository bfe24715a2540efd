using System.CommandLine;
using GrainKeeper.Client;
using GrainKeeper.Client.Administration;
using GrainKeeper.Console.Commands;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Administration;

/// <summary>Checks that hard quotas take effect. The leader enforces them, and each voter can become that.</summary>
internal static class HardQuotaCheck
{
    /// <summary>
    /// Requires that the session's server has <c>enforceQuota=true</c>, and that no voter reports the opposite. A voter
    /// that reports nothing only causes a warning, so that a full quota can be raised while a server is down.
    /// </summary>
    /// <exception cref="IOException">A hard limit would not be enforced.</exception>
    internal static async Task RequireAsync(
        CommandContext context, ParseResult parsed, GrainKeeperClient session, CancellationToken token)
    {
        var isEnforced = await IsEnforcedAsync(session, token);
        await context.SelectActiveAsync(parsed, token);
        await using var client = new RecoveryClient(context.ClientOptions(parsed), [], secret: null);
        var statuses = (await client.ReadAsync(onlyRoot: true, token))[0].Servers;
        var voters = statuses.SelectMany(s => s.Summary.Configuration?.Members ?? [])
            .Where(m => m.Role == MemberRole.Participant).Select(m => m.Id.Value).Distinct().Order()
            .ToLookup(id => EnforcesQuota(Array.Find(statuses, s => s.Server == id)));
        if (!isEnforced || voters[false].Any())
        {
            var servers = voters[false].Any() ? $"server {string.Join(", ", voters[false])}" : "the server";
            throw new IOException(
                $"no limit was set, because {servers} would ignore a hard limit: set enforceQuota=true on all servers "
                + "and restart them, or set a soft limit with --nodes or --bytes");
        }

        await context.Terminal.WarnAsync(voters[null].Select(id =>
            $"server {id} does not answer, or is not upgraded: check that it has enforceQuota=true too"));
    }

    /// <summary>Returns a warning if some of the limits are hard, and the session's server ignores them.</summary>
    internal static async Task<string[]> FindWarningsAsync(
        GrainKeeperClient session, IEnumerable<QuotaLimits> limits, CancellationToken token) =>
        limits.Any(IsHard) && !await IsEnforcedAsync(session, token)
            ? ["hard limits are not enforced: set enforceQuota=true on all servers, and restart them"]
            : [];

    internal static bool IsHard(QuotaLimits limits) => limits.CountHard >= 0 || limits.BytesHard >= 0;

    private static async Task<bool> IsEnforcedAsync(GrainKeeperClient session, CancellationToken token) =>
        (await session.ReadSettingsAsync(token)).GetValueOrDefault("enforceQuota") == "true";

    private static bool? EnforcesQuota(ServerStatus? status) =>
        status is not null && status.Settings.HasFlag(ReportedSettings.Known)
            ? status.Settings.HasFlag(ReportedSettings.EnforcesQuota)
            : null;
}
