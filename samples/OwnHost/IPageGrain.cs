namespace GrainKeeper.Samples.OwnHost;

/// <summary>A page of the site.</summary>
public interface IPageGrain : IGrainWithStringKey
{
    /// <summary>Counts a visit.</summary>
    /// <returns>The number of visits.</returns>
    [Alias("Visit")]
    Task<int> VisitAsync();

    /// <summary>Registers a reminder that logs the number of visits, unless it exists.</summary>
    [Alias("ReportEveryMinute")]
    Task ReportEveryMinuteAsync();
}
