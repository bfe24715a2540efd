using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Placement;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Metadata;
using Orleans.Serialization;
using Orleans.Storage;

namespace GrainKeeper.Grains.Transactions.Participants;

/// <summary>The settings of a class that derives from <see cref="ParticipantGrain{TState, TOperation}"/>.</summary>
/// <param name="grain">The class.</param>
/// <param name="logTree">The tree at whose leader it runs.</param>
/// <param name="storage">The name of its storage provider; null for the default provider.</param>
internal sealed class ParticipantGrainRegistration(Type grain, string logTree, string? storage)
    : IGrainPropertiesProvider
{
    /// <summary>Longer keys are not kept in memory. The grain then learns an abort by its next renewal.</summary>
    private const int MaxRememberedKey = 1_024;

    private readonly Type[] _arguments = FindTypeArguments(grain);

    /// <summary>The kind of the participants.</summary>
    public string Kind => OperationFormat.Of(_arguments[1]).Kind;

    /// <inheritdoc/>
    public void Populate(Type grainClass, GrainType grainType, Dictionary<string, string> properties)
    {
        if (grainClass == grain)
        {
            properties[WellKnownGrainTypeProperties.PlacementStrategy] = nameof(LeaderPlacement);
            properties[WellKnownGrainTypeProperties.GrainDirectory] = NullGrainDirectory.Name;
            properties[LeaderPlacement.TreeProperty] = logTree;
        }
    }

    /// <summary>Returns the storage provider.</summary>
    /// <exception cref="OrleansConfigurationException">It does not exist.</exception>
    public IGrainStorage FindStorage(IServiceProvider services) =>
        services.GetKeyedService<IGrainStorage>(storage) ?? throw new OrleansConfigurationException(
            $"{grain.Name} needs {(storage is null ? "a default grain storage" : $"the grain storage '{storage}'")}: "
            + "add it to the silo, or pass another name to AddParticipantGrain");

    /// <summary>Returns the function by which <see cref="GrainResource"/> finds a grain.</summary>
    /// <param name="services">The silo's services.</param>
    /// <param name="name">The participant's name after the kind.</param>
    public GrainFinder CreateFinder(IServiceProvider services, string name)
    {
        var known = GrainKeys.IsPlain(name) ? Find(name) : null;
        return payload =>
        {
            if (known is not null || payload is null)
            {
                return known;
            }

            var key = GrainKeys.Split(name, payload.Value).Key;
            return key.Length <= MaxRememberedKey ? known = Find(key) : Find(key);
        };

        ITransactionParticipant Find(string key) => services.GetRequiredService<IGrainFactory>()
            .GetGrain<ITransactionParticipant>(
                new GrainId(services.GetRequiredService<GrainTypeResolver>().GetGrainType(grain), IdSpan.Create(key)));
    }

    /// <summary>Returns a check of the settings, which runs when the silo starts.</summary>
    public IConfigurationValidator CreateValidator(IServiceProvider services) => new Validator(this, services);

    private static Type[] FindTypeArguments(Type grain)
    {
        for (var type = grain.IsAbstract ? null : grain; type is not null; type = type.BaseType)
        {
            if (type.IsGenericType && type.GetGenericTypeDefinition() == typeof(ParticipantGrain<,>))
            {
                return type.GenericTypeArguments;
            }
        }

        throw new ArgumentException($"{grain.Name} must be a class that derives from ParticipantGrain<,>");
    }

    private sealed class Validator(ParticipantGrainRegistration owner, IServiceProvider services)
        : IConfigurationValidator
    {
        public void ValidateConfiguration()
        {
            if (services.GetService<GrainKeeperServerOptions>() is null)
            {
                throw new OrleansConfigurationException(
                    "AddParticipantGrain needs a GrainKeeper server in this silo, because the grains run on the "
                    + "leading server: call AddGrainKeeperServer() on the host's builder");
            }

            owner.FindStorage(services);
            if (owner._arguments[0] is var state && !services.GetRequiredService<Serializer>().CanSerialize(state))
            {
                throw new OrleansConfigurationException(
                    $"Orleans cannot store the state {state.Name}: add [GenerateSerializer], and [Id] to its members");
            }

            if (StateMembers.FindLoss(state, []) is { } loss)
            {
                throw new OrleansConfigurationException($"The state {state.Name} would lose data: {loss}");
            }
        }
    }
}
