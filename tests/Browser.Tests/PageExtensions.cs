using Microsoft.Playwright;

namespace GrainKeeper.Browser.Tests;

/// <summary>Controls the requests of a page, and takes pictures of it.</summary>
internal static class PageExtensions
{
    /// <summary>Runs an action after the page has sent its next request to a route, and before that arrives.</summary>
    public static Task BeforeNextAsync(this IPage page, string api, Func<Task> action) =>
        page.OnNextAsync(api, async route =>
        {
            await action();
            await route.ContinueAsync();
        });

    /// <summary>Handles the next request to a route.</summary>
    public static Task OnNextAsync(this IPage page, string api, Func<IRoute, Task> handler) =>
        page.RouteAsync(url => new Uri(url).AbsolutePath == $"/api/{api}", handler, new() { Times = 1 });

    /// <summary>Checks that the page fits each width. Saves pictures in the folder GRAINKEEPER_SCREENSHOTS.</summary>
    public static async Task FitsAsync(this IPage page, string name)
    {
        foreach (var width in new[] { 390, 1280 })
        {
            await page.SetViewportSizeAsync(width, 800);
            await page.WaitForFunctionAsync("() => document.documentElement.scrollWidth <= innerWidth");
            if (Environment.GetEnvironmentVariable("GRAINKEEPER_SCREENSHOTS") is { } folder)
            {
                await page.ScreenshotAsync(new() { Path = Path.Combine(folder, $"{name}-{width}.png") });
            }
        }
    }
}
