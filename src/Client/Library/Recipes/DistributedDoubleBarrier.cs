using System.Globalization;
using System.Text;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Recipes;

/// <summary>A barrier at which several clients start together and finish together.</summary>
/// <remarks>
/// A member that finds the barrier full writes the zxid of that state into the node <c>members</c>. It admits only the
/// members that existed then, so a round whose members have crashed admits no later one. The node <c>ready</c> exists
/// during a round.
/// </remarks>
public sealed class DistributedDoubleBarrier
{
    private readonly GrainKeeperClient _client;
    private readonly string _path;
    private readonly int _members;
    private OwnedNode? _own;
    private bool _isAdmitted;

    /// <summary>Creates a member of a double barrier. Use a new instance each time it is entered.</summary>
    /// <param name="client">The client.</param>
    /// <param name="path">The barrier's node; created if it is missing.</param>
    /// <param name="members">The number of clients, 1 to 100,000.</param>
    public DistributedDoubleBarrier(GrainKeeperClient client, string path, int members)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(members, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(members, 100_000);
        _client = client;
        _path = Chroot.Node(path);
        _members = members;
    }

    /// <summary>Uses the session of an injected client.</summary>
    /// <inheritdoc cref="DistributedDoubleBarrier(GrainKeeperClient, string, int)"/>
    public DistributedDoubleBarrier(IGrainKeeperClient client, string path, int members)
        : this(GrainKeeperClient.Of(client), path, members)
    {
    }

    private string Ready => _path + "/ready";

    private string Members => _path + "/members";

    /// <summary>Enters the barrier, and waits until all clients have entered.</summary>
    /// <param name="cancellationToken">Cancels the wait, and leaves the barrier again.</param>
    public Task EnterAsync(CancellationToken cancellationToken = default) =>
        RecipeCall.WriteAsync(_client, "DoubleBarrier.Enter", _path, JoinAsync, cancellationToken);

    /// <summary>Leaves the barrier, and waits until all clients have left or their sessions have ended.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    public Task LeaveAsync(CancellationToken cancellationToken = default)
    {
        // The member leaves even if the token is cancelled already.
        _client.Session.Scheduler.Run(() => _own?.RemoveAsync());
        return RecipeCall.RunAsync(_client, "DoubleBarrier.Leave", _path, WaitForOthersAsync, cancellationToken);
    }

    private async Task JoinAsync(RecipeCall call)
    {
        _ = _own?.RemoveAsync();
        var own = _own = new OwnedNode(_client, $"{Members}/{call.Session.Scheduler.NewId():N}", CreateMode.Ephemeral);
        try
        {
            // The node is deleted if the session expires. The member then enters again, unless it was admitted.
            for (long? entered = null; ;)
            {
                var created = (await own.KeepAsync(call, default)).Czxid;
                var (members, admitted) = await ReadRoundAsync(call, watch: true);
                if ((entered ??= created) <= admitted)
                {
                    _isAdmitted = true;
                    return;
                }

                await (members?.NumChildren >= _members ? AdmitAsync(call, members.Value) : call.ChangedAsync());
            }
        }
        catch
        {
            call.Abandon(own);
            throw;
        }
    }

    private async Task AdmitAsync(RecipeCall call, Stat members)
    {
        var zxid = Encoding.UTF8.GetBytes(members.Pzxid.ToString(CultureInfo.InvariantCulture));
        await call.EnsureAsync(Ready, data: zxid);
        await call.RetryAsync(() => call.Set(Members, zxid, members.Version));
    }

    private async Task WaitForOthersAsync(RecipeCall call)
    {
        await call.WaitAsync(_own?.RemoveAsync() ?? Task.CompletedTask);
        var later = new HashSet<string>(StringComparer.Ordinal);

        // Members that enter after this one has left belong to a later round, even if that has begun already.
        var left = _isAdmitted ? call.Session.LastZxid : long.MaxValue;

        // All clients wait for the same node, the last one by name. When it is deleted, they wait for the next.
        var (listed, upTo) = (default(SelectedChildren), left);
        while ((listed = await call.RetryAsync(() => call.List(Members, ChildSelection.Last(upTo)))) is not null
            && (listed.IsSelection ? listed.Names : listed.Names.Except(later)).Max(StringComparer.Ordinal) is { } name)
        {
            upTo = left;
            var member = await call.GetAsync($"{Members}/{name}", watch: true);
            if (member is not null
                && Math.Min((await ReadRoundAsync(call, watch: false)).Admitted, left) is var admitted
                && member.Stat.Czxid > admitted)
            {
                // It waits for the next round, perhaps for this client. The next listing may omit all such members.
                later.Add(name);
                upTo = admitted;
            }
            else if (member is not null)
            {
                await call.ChangedAsync();
            }
        }

        if ((listed?.Count ?? 0) < _members)
        {
            await call.RetryAsync(() => call.Delete(Ready));
        }
    }

    /// <returns>The stat of <c>members</c>, and the zxid up to which its children are admitted.</returns>
    private async Task<(Stat? Members, long Admitted)> ReadRoundAsync(RecipeCall call, bool watch)
    {
        var ready = await call.StatAsync(Ready, watch);
        var members = await call.GetAsync(Members, watch);

        // A copy from another ensemble contains a zxid of that ensemble.
        var admitted = members is not null
            && long.TryParse(members.Data.Span, CultureInfo.InvariantCulture, out var zxid)
            && zxid < members.Stat.Mzxid ? zxid : 0;

        // A round that was stored by 0.4.0 or earlier has only an empty node.
        return (members?.Stat, Math.Max(admitted, ready is { DataLength: 0, Czxid: var created } ? created : 0));
    }
}
