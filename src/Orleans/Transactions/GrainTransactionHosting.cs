using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Orleans.Connections;
using GrainKeeper.Orleans.Enlistment;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Serialization.Serializers;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans;

/// <summary>Lets the transactional grains of an Orleans cluster take part in GrainKeeper's transactions.</summary>
public static class GrainTransactionHosting
{
    // The worker tries again in its next round, so a hung silo delays other transactions only this long.
    private static readonly TimeSpan DeliveryTimeout = TimeSpan.FromSeconds(5);

    /// <summary>
    /// Enables Orleans' transactions, lets the silo's grains take part in GrainKeeper's transactions, and runs a
    /// recovery worker. Call it in every silo. It uses the client of <c>AddGrainKeeperClient</c>, which needs the same
    /// tree and chroot as the callers.
    /// </summary>
    /// <param name="silo">The silo.</param>
    /// <param name="recover">Names the databases that the worker finishes besides the grains.</param>
    public static ISiloBuilder UseGrainKeeperTransactions(
        this ISiloBuilder silo, Action<TransactionRecoveryOptions>? recover = null)
    {
        ArgumentNullException.ThrowIfNull(silo);
        if (recover is not null)
        {
            silo.Services.AddGrainKeeperTransactions(recover);
        }

        if (TryAddCaller(silo.Services))
        {
            silo.UseTransactions().AddIncomingGrainCallFilter<EnlistmentFilter>();
            Decorate<INamedTransactionalStateStorageFactory, ObservedStorageFactory>(silo.Services);
            Decorate<ITransactionalStateFactory, OrderedStateFactory>(silo.Services);
            Decorate<ITransactionClient, JoiningTransactionClient>(silo.Services);
            WorkerCalls.Add(silo.Services);
            silo.Services.AddSingleton(CreateInquiry).AddSingleton<SiloEnlistment>();

            // The worker of the grains calls them, so it starts after the silo.
            silo.Services.AddWorkers(new RecoveryRegistration(Recover), startsFirst: false);
        }

        return silo;
    }

    /// <summary>
    /// Enables Orleans' transactions, and lets an Orleans client enlist grains. The client needs the ServiceId of the
    /// silos.
    /// </summary>
    /// <param name="client">The Orleans client.</param>
    public static IClientBuilder UseGrainKeeperTransactions(this IClientBuilder client)
    {
        ArgumentNullException.ThrowIfNull(client);
        if (TryAddCaller(client.Services))
        {
            Decorate<ITransactionClient, JoiningTransactionClient>(client.UseTransactions().Services);
        }

        return client;
    }

    internal static object Create(this ServiceDescriptor service, IServiceProvider provider) =>
        service.ImplementationInstance
        ?? service.ImplementationFactory?.Invoke(provider)
        ?? ActivatorUtilities.CreateInstance(provider, service.ImplementationType!);

    /// <summary>Wraps the service that was registered last.</summary>
    private static void Decorate<TService, TWrapper>(IServiceCollection services)
        where TWrapper : class, TService
    {
        var last = services.Last(s => s.ServiceType == typeof(TService) && !s.IsKeyedService);
        var wrap = ActivatorUtilities.CreateFactory<TWrapper>([typeof(TService)]);
        services.Add(new(typeof(TService), provider => wrap(provider, [last.Create(provider)]), last.Lifetime));
    }

    private static bool TryAddCaller(IServiceCollection services)
    {
        if (services.Any(s => s.ServiceType == typeof(GrainTransactions)))
        {
            return false;
        }

        services.AddSingleton(provider => new GrainTransactions(provider));
        services.AddSingleton<IOutgoingGrainCallFilter, EnlistmentFilter>();
        services.AddSingleton<IConfigurationValidator, TransactionClientValidator>();
        TransactionWork.HasEnlistedGrains = () =>
            JoiningTransactionClient.IsInEnlistedTransaction && !JoinedMethod.IsLeft;
        TransactionWork.RefuseInMethod = PlainCalls.RefuseInMethod;
        services.AddSingleton<IGeneralizedCodec, ClientExceptionCodec>();
        return true;
    }

    private static OutcomeInquiry CreateInquiry(IServiceProvider services) => new(
        services.GetService<IGrainKeeperClient>() ?? throw new OrleansConfigurationException(
            "UseGrainKeeperTransactions needs a client: call AddGrainKeeperClient too"),
        services.GetRequiredService<GrainTransactions>().Name);

    private static void Recover(IServiceProvider services, TransactionRecoveryOptions options)
    {
        var grains = services.GetRequiredService<SiloEnlistment>().Grains;
        options.Recover(new InquiringDatabase(
            grains.Name,
            (xid, token) => WorkerCalls.CommitAsync(xid, grains.Factory).WaitAsync(DeliveryTimeout, token))
        {
            Abort = (xid, token) => WorkerCalls.AbortAsync(xid, grains.Factory).WaitAsync(DeliveryTimeout, token),
        });
    }
}
