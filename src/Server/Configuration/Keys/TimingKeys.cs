using System.Globalization;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Keys of timeouts between servers, and of session timeouts.</summary>
internal static class TimingKeys
{
    private static readonly NumberKey TickTime = KeyFactories.Replica.Number(
        "tickTime",
        "ms",
        nameof(ReplicaOptions.TickTime),
        "unit of `initLimit`, `syncLimit` and the default session timeouts",
        (o, v) => o with { TickTime = (int)v }).Clamped();

    private static readonly NumberKey SyncTimeout = KeyFactories.Zab.Number(
        "syncTimeout", "ms", nameof(ZabOptions.SyncTimeout),
        "silence after which a leader or follower has failed; at least two heartbeats. By default followers adapt to the leader's usual interval and replace a hung leader after 0.9–2 s");

    private static readonly NumberKey SyncLimit = Ticks("syncLimit", "`syncTimeout` in ticks, if that key is not set; same limits in ms");

    private static readonly NumberKey InitTimeout = KeyFactories.Zab.Number(
        "initTimeout", "ms", nameof(ZabOptions.InitTimeout), "longest time without progress while a new leader synchronizes its followers; at least two heartbeats");

    private static readonly NumberKey InitLimit = Ticks("initLimit", "`initTimeout` in ticks, if that key is not set; same limits in ms");

    private static readonly NumberKey HeartbeatInterval = KeyFactories.Zab.Number("heartbeatInterval", "ms", nameof(ZabOptions.HeartbeatInterval), "interval of the leader's heartbeats") with
    {
        Default = $"{ServerConfiguration.Defaults.Replica.Zab.HeartbeatInterval}, at most a quarter of the sync timeout",
    };

    private static readonly NumberKey ThriftyDelay = KeyFactories.Zab.Number(
        "thriftyDelay", "ms", nameof(ZabOptions.ThriftyDelay),
        "how long the leader may batch small writes for a server that has no clients and is not needed for the "
            + "quorum",
        (o, v) => o with { ThriftyDelay = (int)v });

    private static readonly NumberKey MinSessionTimeout = new("minSessionTimeout", "ms", 1, int.MaxValue, null, "minimum session timeout")
    {
        Default = "2 ticks, at most `maxSessionTimeout`",
        Below = 1,
        Absent = -1,
    };

    private static readonly NumberKey MaxSessionTimeout = new("maxSessionTimeout", "ms", 1, int.MaxValue, null, "maximum session timeout") { Default = "20 ticks", Absent = -1 };

    public static readonly KeyTable Table = new(
        "Times", [TickTime, SyncTimeout, SyncLimit, InitTimeout, InitLimit, HeartbeatInterval, ThriftyDelay, MinSessionTimeout, MaxSessionTimeout], Read);

    // 0 is ZooKeeper's default and means that the key is not set.
    private static NumberKey Ticks(string name, string meaning) => new(name, "ticks", 1, int.MaxValue, null, meaning)
    {
        Absent = 0,
        Below = 0,
        Consequence = "the default applies",
    };

    private static ServerConfiguration Read(ServerConfiguration configuration, ValueReader values)
    {
        var replica = configuration.Replica;

        // Limits count ticks of the configured length, even if that was raised or reduced.
        var tick = NumberKey.TryParse(values.Text(TickTime) ?? string.Empty, out var given) && given > 0
            ? Math.Min(given, int.MaxValue)
            : replica.TickTime;
        var sync = Period(values, SyncTimeout, SyncLimit, tick);
        var init = Period(values, InitTimeout, InitLimit, tick);
        var longest = values.Has(InitTimeout) ? sync / 4 : Math.Min(sync / 4, init / 2);
        var usual = Math.Clamp(longest, HeartbeatInterval.Min, HeartbeatInterval.DefaultValue!.Value);
        var heartbeat = (int)(HeartbeatInterval.Read(values) ?? usual);
        CheckHeartbeat(values, heartbeat, sync, "sync", SyncTimeout, SyncLimit);
        CheckHeartbeat(values, heartbeat, init, "init", InitTimeout, InitLimit);
        var (min, max) = ReadSessionTimeouts(values, replica.TickTime);
        return configuration with
        {
            Replica = replica with
            {
                MinSessionTimeout = min,
                MaxSessionTimeout = max,
                Zab = replica.Zab with
                {
                    HeartbeatInterval = heartbeat,
                    SyncTimeout = sync,
                    LearnsSilence = !values.Has(SyncTimeout) && !values.Has(SyncLimit),
                    InitTimeout = init,
                },
            },
        };
    }

    private static (int? Least, int? Most) ReadSessionTimeouts(ValueReader values, int tick)
    {
        var max = MaxSessionTimeout.Read(values);
        var min = MinSessionTimeout.Read(values) ?? (max < tick * 2L ? max : null);
        if ((min ?? tick * 2L) > (max ?? tick * 20L))
        {
            values.Error(
                values.Has(MinSessionTimeout) ? MinSessionTimeout : MaxSessionTimeout,
                Text($"the smallest session timeout, {min ?? tick * 2L} ms, is above the largest, {max ?? tick * 20L} ms (defaults: 2 and 20 ticks)"),
                "set minSessionTimeout below maxSessionTimeout");
        }

        return ((int?)min, (int?)max);
    }

    private static void CheckHeartbeat(ValueReader values, int heartbeat, int timeout, string name, ConfigurationKey direct, ConfigurationKey limit)
    {
        if (heartbeat * 2L > timeout)
        {
            values.Error(
                new ConfigurationKey[] { HeartbeatInterval, direct, limit }.FirstOrDefault(k => values.Has(k)) ?? TickTime,
                Text($"a heartbeat every {heartbeat} ms is too long for the {name} timeout of {timeout} ms: one lost heartbeat would exceed it"),
                $"make the {name} timeout ({direct}, or {limit} × {TickTime}) at least twice the heartbeat interval");
        }
    }

    // Reads a period that is configured either in milliseconds or, as in ZooKeeper, in ticks. The defaults are shorter than those of ZooKeeper.
    private static int Period(ValueReader values, NumberKey direct, NumberKey limit, long tick)
    {
        var ms = direct.Read(values);
        var ticks = limit.Read(values);
        if (ms is not null && ticks is not null)
        {
            values.Warn(limit, $"has no effect together with {direct}", "remove one of them");
        }

        var period = ms ?? ticks * tick ?? direct.DefaultValue!.Value;
        var used = Math.Clamp(period, direct.Min, direct.Max);
        if (used != period)
        {
            values.Warn(
                limit,
                Text($"{used} ms is used: {limit} × {TickTime} is {period} ms"),
                Text($"make it {direct.Min} to {direct.Max} ms"));
        }

        return (int)used;
    }

    private static string Text(FormattableString text) => text.ToString(CultureInfo.InvariantCulture);
}
