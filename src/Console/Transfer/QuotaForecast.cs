using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Console.Administration;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Transfer;

/// <summary>
/// Refuses a restore before its first change if a hard quota would stop it halfway. Only quotas that the client may not
/// change can do that.
/// </summary>
internal sealed class QuotaForecast
{
    private const int Width = 200;

    private readonly GrainKeeperClient _client;
    private readonly Dictionary<string, (QuotaLimits Limits, QuotaUsage Usage)> _quotas = new(StringComparer.Ordinal);
    private readonly HashSet<string> _deleted = new(StringComparer.Ordinal);

    private QuotaForecast(GrainKeeperClient client) => _client = client;

    /// <summary>Reads the quotas that apply to a restore; null if there are none, or if they cannot be read.</summary>
    /// <param name="client">A client without a chroot.</param>
    /// <param name="token">Cancels the requests.</param>
    internal static Task<QuotaForecast?> ReadAsync(GrainKeeperClient client, CancellationToken token) =>
        ReadAsync(client, tops: null, token);

    /// <summary>Checks all changes of a restore, and reads only the quotas above them.</summary>
    /// <exception cref="IOException">The servers would reject a change.</exception>
    internal static async Task CheckAsync(
        GrainKeeperClient client, IReadOnlyList<(string Path, int? Length)> changes, CancellationToken token)
    {
        if (await ReadAsync(client, changes.SelectMany(c => TopsOf(c.Path)).Distinct(), token) is { } forecast)
        {
            foreach (var (path, length) in changes)
            {
                await forecast.AddAsync(path, length, token);
            }
        }
    }

    private static IEnumerable<string> TopsOf(string path)
    {
        for (var top = path; top != "/"; top = SequenceNumbers.ParentOf(top))
        {
            yield return top;
        }
    }

    private static async Task<QuotaForecast?> ReadAsync(
        GrainKeeperClient client, IEnumerable<string>? tops, CancellationToken token)
    {
        var (forecast, store) = (new QuotaForecast(client), new QuotaStore(client));
        try
        {
            var isEnforced = (await client.ReadSettingsAsync(token)).GetValueOrDefault("enforceQuota") == "true";
            var quotas = !isEnforced ? []
                : tops is null ? await store.ListAsync("/", token)
                : await store.FindAsync(tops, token);
            var hard = quotas.Where(q => q is { Used: not null, Limits: { CountHard: >= 0 } or { BytesHard: >= 0 } });
            foreach (var part in hard.Chunk(Width))
            {
                var mayChange = await Task.WhenAll(part.Select(quota => MayChangeAsync(client, quota, token)));
                foreach (var quota in part.Where((_, index) => !mayChange[index]))
                {
                    forecast._quotas.Add(quota.Path, (quota.Limits, quota.Used!.Value));
                }
            }
        }
        catch (NoAuthException)
        {
            // The servers still enforce them.
            return null;
        }

        return forecast._quotas.Count > 0 ? forecast : null;
    }

    /// <summary>Adds the next change of the restore.</summary>
    /// <param name="path">The node, without a chroot.</param>
    /// <param name="length">The length of its new data; null if it is deleted.</param>
    /// <param name="token">Cancels the request.</param>
    /// <exception cref="IOException">The servers would reject the change.</exception>
    internal async Task AddAsync(string path, int? length, CancellationToken token)
    {
        var tops = TopsOf(path).Where(_quotas.ContainsKey).ToList();
        if (tops.Count == 0)
        {
            return;
        }

        var present = _deleted.Remove(path) ? null : await _client.ExistsAsync(path, cancellationToken: token);
        var count = (length is null ? 0 : 1) - (present is null ? 0 : 1);
        var bytes = (length ?? 0) - (present?.DataLength ?? 0);
        if (length is null)
        {
            _deleted.Add(path);
        }

        foreach (var top in tops)
        {
            var (limits, before) = _quotas[top];
            var usage = before.Plus(count, bytes);
            _quotas[top] = (limits, usage);
            var limit = length is null ? null
                : count > 0 && Exceeds(usage.Count, limits.CountHard) ? $"{limits.CountHard} nodes"
                : bytes != 0 && Exceeds(usage.Bytes, limits.BytesHard) ? $"{limits.BytesHard} bytes"
                : null;
            if (limit is not null)
            {
                throw new IOException($"{path} would exceed the hard quota of {top}, {limit}. Nothing was changed: "
                    + "raise the quota, or give credentials that may change it in the variable GK_AUTH");
            }
        }

        static bool Exceeds(long used, long limit) => limit >= 0 && used > limit;
    }

    /// <summary>Tries a write with a wrong version. The servers check the permission first.</summary>
    private static async Task<bool> MayChangeAsync(GrainKeeperClient client, Quota quota, CancellationToken token)
    {
        var data = Encoding.ASCII.GetBytes(quota.Limits.ToString());
        var write = new TreeOperation.SetData($"/zookeeper/quota{quota.Path}/zookeeper_limits", data, int.MinValue);
        return (await client.TryMultiAsync([write], token)).Results[0].Error != ErrorCode.NoAuth;
    }
}
