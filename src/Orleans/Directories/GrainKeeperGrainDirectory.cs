using System.Collections.Concurrent;
using System.Globalization;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Orleans.Nodes;
using Microsoft.Extensions.Logging;
using Orleans.GrainDirectory;

namespace GrainKeeper.Orleans.Directories;

/// <summary>
/// Orleans' grain directory: a node for each activated grain. Entries of dead silos are never returned. The oldest silo deletes them when it starts, and when Orleans reports dead silos.
/// </summary>
/// <param name="name">The directory's name.</param>
/// <param name="nodes">The nodes of the cluster.</param>
/// <param name="membership">The silos of the cluster.</param>
/// <param name="self">This silo.</param>
/// <param name="context">Returns the context of the caller: the activation that Orleans registers.</param>
/// <param name="logger">Receives failures of the deletion in the background.</param>
/// <param name="stopping">
/// Stops the background deletion of dead silos' entries when this silo stops, because a stopped silo can no longer recognize new silos as alive.
/// </param>
/// <remarks>
/// One entry costs the same among 10,000 and 100,000, as does one state or reminder. After a silo's death, the oldest
/// silo reads the whole directory: 24 MB for 100,000 grains.
/// <para>Orleans' own probes and votes detect failed silos; lost sessions do not. If all silos have failed, the first
/// new one deletes their entries, even if the membership table was deleted. Stopping a silo takes one request for each
/// active grain.</para>
/// </remarks>
internal sealed class GrainKeeperGrainDirectory(
    string name, ProviderNamespace nodes, IClusterMembershipService membership, ILocalSiloDetails self, Func<IGrainContext?> context, ILogger<GrainKeeperGrainDirectory> logger, CancellationToken stopping) : IGrainDirectory, ILifecycleParticipant<ISiloLifecycle>
{
    private const int MaxAttempts = 50;

    private static readonly TimeSpan _pauseAfterFailure = TimeSpan.FromMinutes(1);

    /// <summary>The time in which servers that run connect to each other.</summary>
    private static readonly TimeSpan _discoveryTime = TimeSpan.FromSeconds(3);

    private readonly ConcurrentDictionary<SiloAddress, Task> _discoveries = [];

    private readonly NodeTable _table = new(nodes, $"directory-{NodeNameEncoder.Of(name)}");

    /// <summary>Silos that are permanently dead: an address contains the time of the silo's start, so it is never reused.</summary>
    private readonly ConcurrentDictionary<SiloAddress, bool> _dead = [];

    /// <summary>
    /// Whether this is the oldest active silo, which deletes the entries of all dead silos. If it dies itself, Orleans reports that to the next one.
    /// </summary>
    private bool IsOldest => !membership.CurrentSnapshot.Members.Values.Any(
        m => m.Status == SiloStatus.Active && m.SiloAddress.CompareTo(self.SiloAddress) < 0 && !_dead.ContainsKey(m.SiloAddress));

    public void Participate(ISiloLifecycle lifecycle)
    {
        nodes.ConnectAtSiloStart(lifecycle, $"{nameof(GrainKeeperGrainDirectory)} {name}");
        lifecycle.Subscribe($"{nameof(GrainKeeperGrainDirectory)} {name}", ServiceLifecycleStage.Active, cancellationToken =>
        {
            // Clean up at startup, because after a failure of all silos Orleans does not report any of them as dead.
            if (IsOldest)
            {
                _ = Task.Run(DeleteDeadEntriesAsync, cancellationToken);
            }

            return Task.CompletedTask;
        });
    }

    public async Task<GrainAddress?> Lookup(GrainId grainId) =>
        await _table.ReadAsync(EntryKey.Of(grainId)) is { } entry && Decode(_table.PathOf(EntryKey.Of(grainId)), grainId, entry) is var address && !await IsDeadAsync(address) ? address : null;

    public Task<GrainAddress?> Register(GrainAddress address) => Register(address, null);

    public async Task<GrainAddress?> Register(GrainAddress address, GrainAddress? previousAddress)
    {
        var activation = context() is { } caller && caller.ActivationId == address.ActivationId ? caller : null;
        var key = EntryKey.Of(address.GrainId);
        var data = Encode(address);
        for (var attempt = 0; attempt < MaxAttempts; attempt++)
        {
            if (await _table.CreateAsync(key, data) is { } created)
            {
                return Attach(created, address);
            }

            if (await _table.ReadAsync(key) is { } entry)
            {
                var registered = Decode(_table.PathOf(key), address.GrainId, entry);
                if (!registered.Matches(previousAddress) && !await IsDeadAsync(registered))
                {
                    // The existing entry belongs to this activation if an earlier call has written it and the answer to that call was lost.
                    return registered.Matches(address) ? Attach(entry, registered) : registered;
                }

                if (await _table.ReplaceAsync(key, entry.Tag, data) is { } replaced)
                {
                    return Attach(replaced, address);
                }
            }
        }

        throw Busy(address);

        GrainAddress Attach(TableEntry entry, GrainAddress registered)
        {
            activation?.SetComponent(new GrainRegistration(_table, key, entry));
            return registered;
        }
    }

    public Task Unregister(GrainAddress address)
    {
        var key = EntryKey.Of(address.GrainId);
        var activation = context() is { } caller && caller.Address.Matches(address) ? caller : null;
        return _table.DeleteAsync(
            key,
            entry => Decode(_table.PathOf(key), address.GrainId, entry).Matches(address),
            activation?.GetComponent<GrainRegistration>());
    }

    /// <summary>
    /// If this is the oldest silo, deletes the entries of all dead silos, and completes when that is done. Orleans
    /// awaits this method in the background. It must not throw, because Orleans would then stop reporting dead silos.
    /// </summary>
    public Task UnregisterSilos(List<SiloAddress> siloAddresses)
    {
        foreach (var silo in siloAddresses)
        {
            _dead.TryAdd(silo, true);
        }

        return IsOldest ? DeleteDeadEntriesAsync() : Task.CompletedTask;
    }

    private static byte[] Encode(GrainAddress address) =>
        Encoding.UTF8.GetBytes(string.Create(CultureInfo.InvariantCulture, $"{address.ActivationId.ToParsableString()} {address.MembershipVersion.Value} {address.SiloAddress?.ToParsableString()}"));

    /// <exception cref="FormatException">The node contains other data.</exception>
    private static GrainAddress Decode(string path, GrainId grainId, TableEntry entry)
    {
        var parts = Encoding.UTF8.GetString(entry.Data.GetValueOrDefault().Span).Split(' ');
        try
        {
            return new GrainAddress
            {
                GrainId = grainId,
                ActivationId = ActivationId.FromParsableString(parts[0]),
                MembershipVersion = new MembershipVersion(long.Parse(parts[1], CultureInfo.InvariantCulture)),
                SiloAddress = parts[2].Length > 0 ? SiloAddress.FromParsableString(parts[2]) : null,
            };
        }
        catch (Exception e) when (e is FormatException or ArgumentException or OverflowException or IndexOutOfRangeException)
        {
            throw TableEntry.Foreign(path, e);
        }
    }

    private async Task DeleteDeadEntriesAsync()
    {
        while (true)
        {
            try
            {
                await _table.DeleteAsync(
                    IsOfDeadSiloAsync,
                    error => logger.LogWarning(error, "An entry of a dead silo remains in the grain directory {Name}: delete it, or its subtree, with the permissions that it needs", name),
                    stopping);
                return;
            }
            catch (Exception e)
            {
                if (stopping.IsCancellationRequested || nodes.Client.State == ClientState.Closed)
                {
                    return;
                }

                logger.LogWarning(e, "Entries of dead silos could not be deleted from the grain directory {Name}; the next attempt follows in {Pause} s", name, _pauseAfterFailure.TotalSeconds);
                await Task.Delay(_pauseAfterFailure, stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
    }

    private async ValueTask<bool> IsOfDeadSiloAsync(string path, NodeData node)
    {
        try
        {
            return await IsDeadAsync(Decode(path, default, TableEntry.Decode(path, node)), stopping);
        }
        catch (FormatException e)
        {
            logger.LogWarning(e, "The grain directory {Name} contains an entry that cannot be read", name);
            return false;
        }
    }

    /// <summary>
    /// Returns whether the silo of an entry is dead. Every silo is in the membership table before it registers a grain, so a silo that
    /// is missing from the current table is dead too. Orleans itself would keep using the entry of a missing silo until the table's
    /// version is higher than it was when the grain was registered. That takes long if the table was deleted and created again.
    /// </summary>
    private async ValueTask<bool> IsDeadAsync(GrainAddress address, CancellationToken cancellationToken = default)
    {
        if (address.SiloAddress is not { } silo || _dead.ContainsKey(silo))
        {
            return true;
        }

        // Refreshes up to twice: Orleans joins a refresh in progress, which may have read the table before the silo joined.
        for (var refreshes = 0; refreshes < 2 && membership.CurrentSnapshot.GetSiloStatus(silo) == SiloStatus.None; refreshes++)
        {
            await membership.Refresh(cancellationToken: cancellationToken);
        }

        // The static table of a server lists a silo only after a connection to it, so a missing one may still appear.
        if (nodes.IsBesideServer && membership.CurrentSnapshot.GetSiloStatus(silo) == SiloStatus.None)
        {
            await _discoveries.GetOrAdd(silo, _ => Task.Delay(_discoveryTime, CancellationToken.None));
            return membership.CurrentSnapshot.GetSiloStatus(silo) is SiloStatus.None or SiloStatus.Dead;
        }

        if (membership.CurrentSnapshot.GetSiloStatus(silo) is not (SiloStatus.None or SiloStatus.Dead))
        {
            return false;
        }

        _dead.TryAdd(silo, true);
        return true;
    }

    private GrainKeeperException Busy(GrainAddress address) =>
        new(ErrorCode.Throttled, $"the address of grain {address.GrainId} could not be changed in the directory {name} in {MaxAttempts} attempts: other silos change it too often");
}
