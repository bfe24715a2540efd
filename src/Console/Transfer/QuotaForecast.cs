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
    private readonly GrainKeeperClient _client;
    private readonly Dictionary<string, (QuotaLimits Limits, QuotaUsage Usage)> _quotas = new(StringComparer.Ordinal);
    private readonly HashSet<string> _deleted = new(StringComparer.Ordinal);

    private QuotaForecast(GrainKeeperClient client) => _client = client;

    /// <summary>Reads the quotas that apply to a restore; null if there are none, or if they cannot be read.</summary>
    /// <param name="client">A client without a chroot.</param>
    /// <param name="token">Cancels the requests.</param>
    internal static async Task<QuotaForecast?> ReadAsync(GrainKeeperClient client, CancellationToken token)
    {
        var forecast = new QuotaForecast(client);
        try
        {
            var isEnforced = (await client.ReadSettingsAsync(token)).GetValueOrDefault("enforceQuota") == "true";
            foreach (var quota in isEnforced ? await new QuotaStore(client).ListAsync("/", token) : [])
            {
                if (quota is { Used: { } used, Limits: { CountHard: >= 0 } or { BytesHard: >= 0 } }
                    && !await MayChangeAsync(client, quota, token))
                {
                    forecast._quotas.Add(quota.Path, (quota.Limits, used));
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
        var tops = new List<string>();
        for (var top = path; top != "/"; top = SequenceNumbers.ParentOf(top))
        {
            tops.AddRange(_quotas.ContainsKey(top) ? [top] : []);
        }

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
        return (await client.MultiAsync([write], token)).Results[0].Error != ErrorCode.NoAuth;
    }
}
