using System.Globalization;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Ensembles;

namespace GrainKeeper.Silo.Membership;

/// <summary>
/// Orleans' membership without an external store. Each silo has its own table, with its own row, which Orleans writes, and the rows of
/// peers to which it has connected. An unreachable peer stays Active, so that no server can be voted out. Its row becomes Dead only after a
/// connection to a newer silo of the same server. Versions count the changes of this table only and have no meaning for other silos, so
/// gossip must be disabled.
/// </summary>
internal sealed class EnsembleMembershipTable(ServerId self, EnsembleDirectory ensemble) : IMembershipTable
{
    // Orleans removes dead silos by itself. This limit keeps the table small even if a peer restarts continuously.
    private const int DeadRowsPerServer = 2;
    private readonly Lock _lock = new();
    private readonly string _selfName = SiloNames.Of(self);
    private readonly Dictionary<SiloAddress, Row> _rows = [];
    private int _version;
    private long _tags;

    /// <summary>The number of changes.</summary>
    public int Version
    {
        get
        {
            lock (_lock)
            {
                return _version;
            }
        }
    }

    /// <summary>Adds the silo of a peer as Active, and marks its older silos as Dead.</summary>
    public void SetActive(ServerId server, SiloAddress silo)
    {
        var name = SiloNames.Of(server);
        lock (_lock)
        {
            if (_rows.TryGetValue(silo, out var known) && known.Entry.Status == SiloStatus.Active)
            {
                return;
            }

            foreach (var (address, row) in _rows.Where(r => r.Value.Entry.SiloName == name && r.Value.Entry.Status != SiloStatus.Dead).ToArray())
            {
                MarkDead(address, row);
            }

            var entry = ensemble.List.Find(server);
            var now = DateTime.UtcNow;
            _rows[silo] = new Row(
                new MembershipEntry
                {
                    SiloAddress = silo,
                    Status = SiloStatus.Active,
                    SiloName = name,
                    HostName = entry?.Host ?? silo.Endpoint.Address.ToString(),
                    ProxyPort = entry?.GatewayPort ?? 0,
                    StartTime = now,
                    IAmAliveTime = now,
                    SuspectTimes = [],
                },
                ++_tags);
            ForgetOldest(name);
            _version++;
        }
    }

    /// <summary>Marks the silo of a peer as Dead. See <see cref="SiloEviction"/>.</summary>
    public void SetDead(SiloAddress silo)
    {
        lock (_lock)
        {
            if (_rows.TryGetValue(silo, out var row))
            {
                MarkDead(silo, row);
                _version++;
            }
        }
    }

    /// <inheritdoc/>
    public Task InitializeMembershipTable(bool tryInitTableVersion) => Task.CompletedTask;

    /// <inheritdoc/>
    public Task DeleteMembershipTableEntries(string clusterId) => Task.CompletedTask;

    /// <inheritdoc/>
    public Task CleanupDefunctSiloEntries(DateTimeOffset beforeDate) => Task.CompletedTask;

    /// <inheritdoc/>
    public Task<MembershipTableData> ReadRow(SiloAddress key) => Task.FromResult(Read(row => row.SiloAddress.Equals(key)));

    /// <inheritdoc/>
    public Task<MembershipTableData> ReadAll() => Task.FromResult(Read(_ => true));

    /// <inheritdoc/>
    public Task<bool> InsertRow(MembershipEntry entry, TableVersion tableVersion)
    {
        lock (_lock)
        {
            if (entry.SiloName != _selfName || _rows.ContainsKey(entry.SiloAddress))
            {
                return Task.FromResult(false);
            }

            Write(entry, tableVersion);
            return Task.FromResult(true);
        }
    }

    /// <inheritdoc/>
    public Task<bool> UpdateRow(MembershipEntry entry, string etag, TableVersion tableVersion)
    {
        lock (_lock)
        {
            // Orleans may write only the silo's own row, because static members cannot be voted out. The version of the table is not
            // compared: changes of a peer's row cannot conflict with the own row, and a rejected update would delay a shutdown by a
            // back-off of several seconds.
            if (entry.SiloName != _selfName || !_rows.TryGetValue(entry.SiloAddress, out var row) || row.ETag != etag)
            {
                return Task.FromResult(false);
            }

            Write(entry, tableVersion);
            return Task.FromResult(true);
        }
    }

    /// <inheritdoc/>
    public Task UpdateIAmAlive(MembershipEntry entry) => Task.CompletedTask;

    private void MarkDead(SiloAddress silo, Row row)
    {
        var dead = Copy(row.Entry);
        dead.Status = SiloStatus.Dead;
        _rows[silo] = new Row(dead, ++_tags);
    }

    private void Write(MembershipEntry entry, TableVersion tableVersion)
    {
        _rows[entry.SiloAddress] = new Row(Copy(entry), ++_tags);
        _version = Math.Max(_version + 1, tableVersion.Version);
    }

    private MembershipTableData Read(Func<MembershipEntry, bool> wanted)
    {
        lock (_lock)
        {
            var now = DateTime.UtcNow;
            var rows = new List<Tuple<MembershipEntry, string>>(_rows.Count);
            foreach (var row in _rows.Values.Where(r => wanted(r.Entry)).OrderBy(r => r.Entry.SiloAddress))
            {
                var copy = Copy(row.Entry);
                if (copy.Status == SiloStatus.Active)
                {
                    // This timestamp is not used to detect failures here, but an old one would fill the log with warnings.
                    copy.IAmAliveTime = now;
                }

                rows.Add(Tuple.Create(copy, row.ETag));
            }

            return new MembershipTableData(rows, new TableVersion(_version, _version.ToString(CultureInfo.InvariantCulture)));
        }
    }

    private void ForgetOldest(string name)
    {
        var dead = _rows.Where(r => r.Value.Entry.SiloName == name && r.Value.Entry.Status == SiloStatus.Dead)
            .OrderByDescending(r => r.Value.Tag).Skip(DeadRowsPerServer).Select(r => r.Key).ToArray();
        foreach (var address in dead)
        {
            _rows.Remove(address);
        }
    }

    /// <summary>Returns an independent copy.</summary>
    public static MembershipEntry Copy(MembershipEntry entry) => new()
    {
        SiloAddress = entry.SiloAddress,
        Status = entry.Status,
        SiloName = entry.SiloName,
        HostName = entry.HostName,
        ProxyPort = entry.ProxyPort,
        RoleName = entry.RoleName,
        StartTime = entry.StartTime,
        IAmAliveTime = entry.IAmAliveTime,
        SuspectTimes = [.. entry.SuspectTimes ?? []],
    };

    private sealed record Row(MembershipEntry Entry, long Tag)
    {
        public string ETag { get; } = Tag.ToString(CultureInfo.InvariantCulture);
    }
}
