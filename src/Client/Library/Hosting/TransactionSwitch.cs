using GrainKeeper.Client.Configuration;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Hosting;

/// <summary>
/// The setting <see cref="Key"/>, which tests set to false if they replace the database. A host reads it once.
/// </summary>
internal sealed class TransactionSwitch
{
    public const string Name = "JoinTransactions";
    public const string Key = $"{GrainKeeperClientHosting.DefaultSection}:{Name}";

    private readonly bool _isOn;

    private TransactionSwitch(IConfiguration? configuration) => _isOn = configuration is null || Read(configuration);

    public static void Register(IServiceCollection services) => services.TryAddSingleton(provider =>
    {
        var created = new TransactionSwitch(provider.GetService<IConfiguration>());
        (created._isOn ? null : provider.GetService<ILogger<TransactionSwitch>>())?.LogWarning(
            "{Key} is false, so this host takes part in no transactions, and runs no recovery workers. Use that only "
                + "in tests",
            Key);
        return created;
    });

    /// <summary>Whether a host takes part in transactions. A host without a client has no registered switch.</summary>
    public static bool IsOn(IServiceProvider services) =>
        (services.GetService<TransactionSwitch>() ?? new(services.GetService<IConfiguration>()))._isOn;

    private static bool Read(IConfiguration configuration)
    {
        var values = new SettingReader(configuration.GetSection(GrainKeeperClientHosting.DefaultSection));
        var isOn = values.Switch(Name) ?? true;
        values.ThrowIfInvalid<GrainKeeperClientSettings>();
        return isOn;
    }
}
