using System.Globalization;
using System.Text;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Replica.State;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>Writes the data of the <see cref="SettingsNode"/>.</summary>
internal static class SettingsText
{
    public static byte[] Encode(ReplicaOptions options, ReplicaState state) => Encoding.UTF8.GetBytes(string.Create(
        CultureInfo.InvariantCulture,
        $"""
        jute.maxbuffer={options.MaxFrame}
        minSessionTimeout={options.MinSessionTimeout ?? options.TickTime * 2}
        skipACL={Text(options.SkipAcl)}
        extendedTypesEnabled={Text(options.TtlNodes)}
        enforceQuota={Text(options.EnforceQuota)}
        readonlymode.enabled={Text(options.ReadOnlyMode)}
        enforce.auth.schemes={string.Join(',', options.RequiredSchemes)}
        sasl={Text(options.Sasl)}
        paired={Text(state.Standby is not null)}
        reconfigured={Text(state.LatestMembership is not null)}
        {options.HostSettings}
        """));

    private static string Text(bool value) => value ? "true" : "false";
}
